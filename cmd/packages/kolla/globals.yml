# Append these lines to /etc/kolla/globals.yml. Kolla's container glance_api then runs Glimpse.
# If glance_api_extra_volumes is there already, add the three volumes to its list instead.
glance_api_extra_volumes: >-
  {{ glance_extra_volumes + [
  '/opt/glimpse:/opt/glimpse:ro',
  '/opt/glimpse/kolla_extend_start:/usr/local/bin/kolla_extend_start:ro',
  'glimpse:/var/lib/glance/glimpse'] }}
