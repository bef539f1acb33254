import { need } from "../../test/needs/need.ts";

/** Answers every request itself. */
export const NGINX = "nginx -e stderr -c /etc/plain.conf";
/** Passes every request to the service `api`, whose name it looks up only once. */
export const PROXY = "nginx -e stderr -c /etc/proxy.conf";
/** Answers with a row from the service `db`, or with status 500. */
export const API = "httpd -f -p 0.0.0.0:80 -h /api";
export const POSTGRES = "postgres -D /data -h 0.0.0.0 -k /tmp -c default_transaction_read_only=on";

function nginxFile(name: string, rules: string): string {
  return `echo 'daemon off; pid /tmp/pid; events {} http { server { listen 80; ${rules} } }' >etc/${name}.conf`;
}

const WEB = `
add nginx
mkdir -p var/lib/nginx var/log/nginx
grep '^root:\\|^nobody:' /etc/passwd >etc/passwd
grep '^root:\\|^nogroup:' /etc/group >etc/group
${nginxFile("plain", "access_log off; return 200 hello;")}
${nginxFile("moody", "access_log off; if (-f /tmp/broken) { return 500; } return 200 hello;")}
${nginxFile("broken", "access_log off; return 500;")}
${nginxFile("proxy", "access_log /dev/stdout; location / { proxy_pass http://api; }")}`;

const DATABASE = `
programs=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1)
for name in postgres psql; do add $programs/$name; ln -s $programs/$name bin/; done
cp -r --parents /usr/share/postgresql/*/timezonesets /usr/share/zoneinfo/Etc .
mkdir .$programs/../lib
install -d -o nobody /run/data
as="env -C / TZ=Etc/UTC setpriv --reuid nobody"
$as $programs/initdb --no-sync --wal-segsize 1 -A trust -U shop /run/data
echo "create table goods as select 'apples' as name" | $as $programs/postgres --single -D /run/data postgres
echo 'host all all all trust' >>/run/data/pg_hba.conf
mv /run/data data
mkdir -p api/cgi-bin
cat >api/cgi-bin/index.cgi <<'END'
#!/bin/sh
name=$(psql -h db -U shop -Atc 'select name from goods' postgres) || printf 'Status: 500 Failed\\r\\n'
printf 'Content-Type: text/plain\\r\\n\\r\\n%s\\n' "$name"
END
chmod +x api/cgi-bin/index.cgi`;

/** Installs the programs of the image, and returns the script that adds them to it. */
export function imageAdditions(hasDatabase: boolean): string {
  need("nginx");
  if (!hasDatabase) return WEB;
  need("pg_ctlcluster");
  return WEB + DATABASE;
}
