# Restarts one node after the other, and stops at the first node that does not become ready.
- name: Restart Glimpse
  hosts: glance_api
  serial: 1
  any_errors_fatal: true
  gather_facts: false
  tasks:
    - name: Restart the service glance-api
      ansible.builtin.systemd: {name: glance-api, state: restarted, daemon_reload: true}

    - name: Wait until the node is ready; otherwise see journalctl -u glance-api
      ansible.builtin.uri: {url: "{{ glimpse_ready_url | default('http://127.0.0.1:9294/readyz') }}", use_proxy: false}
      register: answer
      until: answer.status == 200
      retries: "{{ glimpse_ready_tries | default(100) }}"
      delay: 3

    - name: Wait for three health checks of HAProxy
      ansible.builtin.wait_for: {timeout: "{{ glimpse_balancer_seconds | default(40) }}"}
