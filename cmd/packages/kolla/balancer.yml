# Append these lines to /etc/kolla/globals.yml. HAProxy then avoids a broken node of the cluster.
# If haproxy_members is there already, add the lines before default-server at its beginning, and tcp-ut
# to each server. docs/load-balancer.md explains them.
haproxy_members: >-
  option httpchk GET /healthcheck?cluster;
  http-check send-state;
  retry-on conn-failure empty-response;
  http-request disable-l7-retry unless METH_GET;
  option srvtcpka;
  srvtcpka-idle 10s;
  srvtcpka-intvl 5s;
  default-server check inter 2s fall 5 rise 2
  {{ 'ssl verify required ca-file ' ~ haproxy_backend_cacert if glance_enable_tls_backend | bool else '' }};
  {% for node in glance_api_hosts %}
  server {{ hostvars[node].ansible_facts.hostname }} {{ 'api' | kolla_address(node) }}:{{ glance_api_listen_port }} tcp-ut 60s;
  {% endfor %}
haproxy_tls_members: "{{ haproxy_members }}"
