# Copy this file to /etc/openstack_deploy. HAProxy then avoids a broken node of the cluster.
# If haproxy_glance_api_service_overrides is there already, add the keys to it instead.
haproxy_glance_api_service_overrides:
  haproxy_backend_options:
    - httpchk # since 2025.1, the role no longer adds this option, and HAProxy would only open a connection
  haproxy_backend_httpcheck_options:
    - send meth GET uri /healthcheck?cluster
    - send-state # lets a node that is alone in its zone step aside
  # These lines end the requests to a node that has lost its power; see docs/load-balancer.md.
  haproxy_backend_arguments:
    - retry-on conn-failure empty-response
    - http-request disable-l7-retry unless METH_GET
    - option srvtcpka
    - srvtcpka-idle 10s
    - srvtcpka-intvl 5s
  haproxy_backend_server_options:
    - tcp-ut 60s
