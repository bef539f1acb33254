import db

REPORT = "INSERT INTO reports (orders) SELECT count(*) FROM orders RETURNING orders"

with db.connect() as connection:
    for report in connection.execute(REPORT):
        print(f"The shop has taken {report['orders']} orders")
