from pathlib import Path

import db

# No visitor waits for this, and the machines are busy while a release arrives.
with db.connect(timeout_s=30) as connection:
    connection.execute("CREATE TABLE IF NOT EXISTS migrations (name text PRIMARY KEY)")
    for file in sorted(Path("migrations").glob("*.sql")):
        with connection.transaction():
            record = "INSERT INTO migrations VALUES (%s) ON CONFLICT DO NOTHING"
            if connection.execute(record, [file.name]).rowcount == 1:
                connection.execute(file.read_bytes())
                print(f"Applied {file.name}")
