import time

import psycopg

import db

SHIP = "UPDATE orders SET shipped_at = now() WHERE shipped_at IS NULL RETURNING id"

while True:
    try:
        with db.connect() as connection:
            while True:
                for order in connection.execute(SHIP):
                    print(f"Shipped order {order['id']}")
                time.sleep(1)
    except psycopg.OperationalError as error:
        print(f"The database does not answer: {error}")
        time.sleep(1)
