import os
from pathlib import Path

import psycopg
from psycopg.rows import DictRow, dict_row


def connect(timeout_s: int = 3) -> psycopg.Connection[DictRow]:
    """Opens a connection on which each statement commits by itself."""
    return psycopg.connect(
        host="db",
        dbname="postgres",
        user=os.environ.get("DB_USER", "postgres"),
        password=Path("/run/secrets/db_password").read_text().strip(),
        autocommit=True,
        row_factory=dict_row,
        # A machine that loses power closes no connection.
        connect_timeout=timeout_s,
        keepalives_idle=5,
        keepalives_interval=1,
        tcp_user_timeout=10_000,
    )
