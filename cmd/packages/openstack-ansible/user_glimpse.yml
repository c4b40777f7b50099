# Copy this file to /etc/openstack_deploy. HAProxy then avoids a broken node of the cluster.
# If haproxy_glance_api_service_overrides is there already, add the key to it instead.
haproxy_glance_api_service_overrides:
  haproxy_backend_httpcheck_options:
    - send meth GET uri /healthcheck?cluster
