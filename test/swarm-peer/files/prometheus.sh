# Starts Prometheus with a job for each role of dockerswarm_sd_configs.

{
  echo 'global: {scrape_interval: 2s}'
  echo 'scrape_configs:'
  for role in services tasks nodes; do
    echo "- job_name: $role"
    echo "  dockerswarm_sd_configs: [{host: '$DOCKER_HOST', role: $role, port: 9100, refresh_interval: 1s}]"
  done
} >prometheus.yml
setsid prometheus --config.file prometheus.yml --storage.tsdb.path metrics >prometheus.log 2>&1 &
echo $! >prometheus.pid
