#!/bin/sh
# The web server runs this script for each request. It counts the visitors in Redis.

# The health check adds 0, so it tests the database without counting as a visitor.
step=1
[ "$QUERY_STRING" = health ] && step=0

visitors=$(
  printf 'AUTH %s\r\nINCRBY visitors %s\r\nQUIT\r\n' "$(cat /run/secrets/db_password)" "$step" |
    nc -w 2 "$DB_HOST" 6379 | sed -n 's/^:\([0-9]*\).*/\1/p'
)

if [ -z "$visitors" ]; then
  printf 'Status: 503 Service Unavailable\r\n\r\n'
  echo "The database at $DB_HOST does not answer."
  exit
fi
printf 'Content-Type: text/plain\r\n\r\n'
echo "$GREETING, visitor $visitors! This is the counter on $ORCH_NODE_NAME."
