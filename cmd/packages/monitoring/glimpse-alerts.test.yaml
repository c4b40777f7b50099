# Tests of the alerts: promtool test rules glimpse-alerts.test.yaml. Each test lists all alerts that fire
# at a time. So it also finds false alarms.
rule_files: [glimpse-alerts.yaml]
evaluation_interval: 1m
tests:
  - name: all nodes are down
    interval: 1m
    input_series:
      - {series: 'up{job="glimpse", instance="a"}', values: '1x5 0x20'}
      - {series: 'up{job="glimpse", instance="b"}', values: '1x5 0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 7m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 9m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseDown", alertstate="firing", job="glimpse", severity="critical"}', value: 1}]

  - name: one cluster has no targets any more, and another one has only new targets
    interval: 1m
    input_series:
      - {series: 'up{job="glimpse-east", instance="a"}', values: '1x5 stale'}
      - {series: 'up{job="glimpse-west", instance="b"}', values: '1x5 stale'}
      - {series: 'up{job="glimpse-west", instance="c"}', values: '_x6 1x90'}
      - {series: 'up{job="other", instance="d"}', values: '1x5 stale'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 7m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 90m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseDown", alertstate="firing", job="glimpse-east", severity="critical"}', value: 1}]

  - name: one node is down
    interval: 1m
    input_series:
      - {series: 'up{job="glimpse", instance="a"}', values: '1x40'}
      - {series: 'up{job="glimpse", instance="b"}', values: '1x5 0x35'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 17m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseNodeDown", alertstate="firing", job="glimpse", instance="b", severity="warning"}', value: 1}]

  - name: one request in eleven fails
    interval: 1m
    input_series:
      - {series: 'glimpse_http_requests_total{job="glimpse", instance="a", route="GET /v2/images", result="answered"}', values: '0+600x30'}
      - {series: 'glimpse_http_requests_total{job="glimpse", instance="a", route="GET /v2/images", result="failed"}', values: '0+60x30'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 12m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseErrors", alertstate="firing", job="glimpse", route="GET /v2/images", severity="critical"}', value: 1}]

  - name: a load balancer checks a draining node
    interval: 1m
    input_series:
      - {series: 'glimpse_http_requests_total{job="glimpse", instance="a", route="/healthcheck", result="failed"}', values: '0+600x30'}
      - {series: 'glimpse_http_requests_total{job="glimpse", instance="a", route="GET /v2/images", result="answered"}', values: '0+60x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 25m}

  - name: the database does not answer, and that of another cluster only for a moment
    interval: 1m
    input_series:
      - {series: 'glimpse_registry_unavailable{job="glimpse", instance="a"}', values: '0x5 1x10'}
      - {series: 'glimpse_registry_unavailable{job="glimpse-2", instance="b"}', values: '0x5 1 0x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 8m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseDatabaseUnavailable", alertstate="firing", job="glimpse", severity="critical"}', value: 1}]

  - name: the database is back after two minutes, in which the nodes have served known images
    interval: 1m
    input_series:
      - {series: 'glimpse_registry_unavailable{job="glimpse", instance="a"}', values: '0x5 1x2 0x10'}
      - {series: 'glimpse_registry_stale_total{job="glimpse", instance="a"}', values: '0x5 30+30x2 120x10'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 9m}
      - {expr: 'ALERTS', eval_time: 10m}

  - name: the database fails again and again, and that of another cluster twice for a moment
    interval: 30s
    input_series:
      - series: 'glimpse_registry_unavailable{job="glimpse", instance="a"}'
        values: '0x10 1x2 0 1x2 0 1x2 0 1x2 0x20'
      - series: 'glimpse_registry_unavailable{job="glimpse-2", instance="b"}'
        values: '0x9 1 0x3 1 0x30'
    promql_expr_test:
      - expr: 'count by (alertname, job) (ALERTS{alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{labels: '{alertname="GlimpseDatabaseUnavailable", job="glimpse"}', value: 1}]
      - {expr: 'ALERTS', eval_time: 15m}

  - name: an image store does not answer
    interval: 1m
    input_series:
      - {series: 'glimpse_store_unavailable{job="glimpse", instance="a", store="s3"}', values: '0x5 1x30'}
      - {series: 'glimpse_store_unavailable{job="glimpse", instance="b", store="s3"}', values: '0x35'}
      - {series: 'glimpse_problems{job="glimpse", instance="a", kind="store_unavailable"}', values: '0x5 1x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 17m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseStoreUnavailable", alertstate="firing", job="glimpse", store="s3", severity="warning"}', value: 1}]

  - name: one image can't be read
    interval: 1m
    input_series:
      - {series: 'glimpse_problems{job="glimpse", instance="a", kind="image_unreadable"}', values: '0x5 1x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 17m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseImageUnreadable", alertstate="firing", job="glimpse", severity="warning"}', value: 1}]

  - name: a host with waiting guests is switched off, and later the guests of a host that changes its node wait
    interval: 1m
    input_series:
      - {series: 'glimpse_problems{job="glimpse", instance="a", kind="guests_wait"}', values: '0x4 1 0x3 1 1 0x20'}
      - {series: 'glimpse_problems{job="glimpse", instance="b", kind="guests_wait"}', values: '0x11 1x9 0x9'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 7m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 13m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseGuestsWait", alertstate="firing", job="glimpse", severity="critical"}', value: 1}]
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 24m}

  - name: an image store fills up
    interval: 1m
    input_series:
      - {series: 'glimpse_store_free_bytes{job="glimpse", instance="a", store="ceph"}', values: '50x5 8x15 0x10'}
      - {series: 'glimpse_store_capacity_bytes{job="glimpse", instance="a", store="ceph"}', values: '100x32'}
      - {series: 'glimpse_store_refuses_writes{job="glimpse", instance="a", store="ceph", reason="full"}', values: '0x21 1x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 18m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseStoreNearlyFull", alertstate="firing", job="glimpse", store="ceph", severity="warning"}', value: 1}]
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 26m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseStoreFullOrReadOnly", alertstate="firing", job="glimpse", store="ceph", reason="full", severity="warning"}', value: 1}]

  - name: downloads begin late
    interval: 1m
    input_series:
      - {series: 'glimpse_first_byte_seconds_bucket{job="glimpse", instance="a", le="0.512"}', values: '0+30x60'}
      - {series: 'glimpse_first_byte_seconds_bucket{job="glimpse", instance="a", le="2.048"}', values: '0+40x60'}
      - {series: 'glimpse_first_byte_seconds_bucket{job="glimpse", instance="a", le="8.192"}', values: '0+60x60'}
      - {series: 'glimpse_first_byte_seconds_bucket{job="glimpse", instance="a", le="+Inf"}', values: '0+60x60'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseSlowDownloads", alertstate="firing", job="glimpse", severity="warning"}', value: 1}]

  - name: the cache disk can't be written
    interval: 1m
    input_series:
      - {series: 'glimpse_cache_disk_failing{job="glimpse", instance="a"}', values: '1x30'}
      - {series: 'glimpse_cache_disk_failing{job="glimpse", instance="b"}', values: '0x30'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 15m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseCacheDiskFailing", alertstate="firing", job="glimpse", instance="a", severity="warning"}', value: 1}]

  - name: images are damaged
    interval: 1m
    input_series:
      - {series: 'glimpse_damaged_locations{job="glimpse", instance="a"}', values: '2x30'}
      - {series: 'glimpse_damaged_locations{job="glimpse", instance="b"}', values: '2x30'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 15m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseImagesDamaged", alertstate="firing", job="glimpse", severity="warning"}', value: 1}]

  - name: a disk returns wrong data
    interval: 1m
    input_series:
      - {series: 'glimpse_chunk_verify_failures_total{job="glimpse", instance="a", source="disk"}', values: '0x5 10x90'}
      - {series: 'glimpse_chunk_verify_failures_total{job="glimpse", instance="a", source="origin"}', values: '0x5 1x90'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseCorruptData", alertstate="firing", job="glimpse", instance="a", source="disk", severity="warning"}', value: 1}]
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 80m}

  - name: a service fails at each run, another one has failed for a while
    interval: 1m
    input_series:
      - {series: 'glimpse_service_failures_total{job="glimpse", instance="a", service="reaper"}', values: '0+2x100'}
      - {series: 'glimpse_problems{job="glimpse", instance="a", kind="service_fails"}', values: '1x100'}
      - {series: 'glimpse_service_failures_total{job="glimpse", instance="a", service="updater"}', values: '0x9 0+5x30 150x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 50m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 70m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseServiceFailing", alertstate="firing", job="glimpse", instance="a", service="reaper", severity="warning"}', value: 1}]

  - name: events are lost
    interval: 1m
    input_series:
      - {series: 'glimpse_events_dropped_total{job="glimpse", instance="a", target="rabbitmq"}', values: '0x5 100x60'}
      - {series: 'glimpse_events_dropped_total{job="glimpse", instance="a", target="webhook"}', values: '5x60'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseEventsDropped", alertstate="firing", job="glimpse", target="rabbitmq", severity="warning"}', value: 1}]
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m}

  - name: a firewall separates a node from the others
    interval: 1m
    input_series:
      - {series: 'glimpse_peer_request_failures_total{job="glimpse", instance="a", reason="unreachable"}', values: '0+12x40'}
      - {series: 'glimpse_peer_request_failures_total{job="glimpse", instance="b", reason="slow"}', values: '0+12x40'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpsePeersUnreachable", alertstate="firing", job="glimpse", instance="a", severity="warning"}', value: 1}]

  - name: the disk caches evict data that clients need
    interval: 1m
    input_series:
      - {series: 'glimpse_problems{job="glimpse", instance="a", kind="cache_too_small"}', values: '1x30'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 20m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseCacheTooSmall", alertstate="firing", job="glimpse", severity="warning"}', value: 1}]

  - name: a cluster misses a node until it is forgotten, while Prometheus still has its target
    interval: 1m
    input_series:
      - {series: 'up{job="glimpse", instance="a"}', values: '1x60'}
      - {series: 'up{job="glimpse", instance="b"}', values: '0x60'}
      - {series: 'glimpse_members{job="glimpse", instance="a", state="ready"}', values: '1x60'}
      - {series: 'glimpse_missed_nodes{job="glimpse", instance="a"}', values: '1x20 0x40'}
      - {series: 'glimpse_missed_node_seconds{job="glimpse", instance="a", name="n2", zone="west", id="2"}', values: '0+60x20 stale'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 15m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseNodeDown", alertstate="firing", job="glimpse", name="n2", zone="west", severity="warning"}', value: 1}]
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 50m}

  - name: a member runs, but Prometheus does not reach it
    interval: 1m
    input_series:
      - {series: 'up{job="glimpse", instance="a"}', values: '1x20'}
      - {series: 'up{job="glimpse", instance="b"}', values: '0x20'}
      - {series: 'glimpse_members{job="glimpse", instance="a", state="ready"}', values: '2x20'}
      - {series: 'glimpse_missed_nodes{job="glimpse", instance="a"}', values: '0x20'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 15m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseNodeDown", alertstate="firing", job="glimpse", instance="b", severity="warning"}', value: 1}]

  - name: the database and Keystone are away while no client sends requests
    interval: 1m
    input_series:
      - {series: 'glimpse_registry_unavailable{job="glimpse", instance="a"}', values: '0x5 1x10 0x5'}
      - {series: 'glimpse_keystone_unavailable{job="glimpse", instance="a"}', values: '0x5 1x10 0x5'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="GlimpseDatabaseUnavailable", alertstate="firing", job="glimpse", severity="critical"}', value: 1}
          - {labels: 'ALERTS{alertname="GlimpseKeystoneUnavailable", alertstate="firing", job="glimpse", severity="critical"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 19m}

  - name: another program fills the cache disk
    interval: 1m
    input_series:
      - {series: 'glimpse_cache_disk_failing{job="glimpse", instance="a"}', values: '0x30'}
      - {series: 'glimpse_cache_disk_full{job="glimpse", instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 15m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseCacheDiskFailing", alertstate="firing", job="glimpse", instance="a", severity="warning"}', value: 1}]

  - name: one of two certificates expires
    interval: 1m
    input_series:
      - {series: 'glimpse_certificate_seconds{job="glimpse", instance="a", key="cluster.tls.cert"}', values: '2000000x90'}
      - {series: 'glimpse_certificate_seconds{job="glimpse", instance="a", key="listen.tls.cert"}', values: '9999999x90'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 70m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseCertificateExpires", alertstate="firing", job="glimpse", instance="a", key="cluster.tls.cert", severity="warning"}', value: 1}]

  - name: services fail in a long outage of the database
    interval: 1m
    input_series:
      - {series: 'glimpse_registry_unavailable{job="glimpse", instance="a"}', values: '1x90'}
      - {series: 'glimpse_service_failures_total{job="glimpse", instance="a", service="reaper"}', values: '0+2x90'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 80m
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseDatabaseUnavailable", alertstate="firing", job="glimpse", severity="critical"}', value: 1}]

  - name: a quiet cluster skips all its direct downloads, until a restart with another configuration
    interval: 5m
    input_series:
      - {series: 'glimpse_direct_arrivals_total{job="glimpse", instance="a"}', values: '0x200'}
      - {series: 'glimpse_direct_skipped_total{job="glimpse", instance="a", reason="scheme"}', values: '0x11 1x59 2x59 3x29 0x38'}
      - {series: 'glimpse_direct_skipped_info{job="glimpse", instance="a", reason="scheme", expected="false", remedy="repair scheme", address="10.0.0.5"}', values: '_x12 1x149 stale'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 10h}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 12h
        exp_samples: [{labels: 'ALERTS{alertname="GlimpseDirectDownloadsSkipped", alertstate="firing", job="glimpse", severity="warning"}', value: 1}]
      - {expr: 'ALERTS', eval_time: 14h}

  - name: the alert names the most frequent reason of its cluster, and continues when the address changes
    interval: 1m
    input_series:
      - {series: 'glimpse_direct_arrivals_total{job="glimpse", instance="a"}', values: '0x60'}
      - {series: 'glimpse_direct_arrivals_total{job="glimpse", instance="b"}', values: '0+7x60'}
      - {series: 'glimpse_direct_skipped_total{job="glimpse", instance="a", reason="firewall"}', values: '0+2.5x60'}
      - {series: 'glimpse_direct_skipped_info{job="glimpse", instance="a", reason="firewall", expected="false", remedy="repair firewall", address="10.1.0.7"}', values: '1x54 stale'}
      - {series: 'glimpse_direct_skipped_info{job="glimpse", instance="a", reason="firewall", expected="false", remedy="repair firewall", address="10.1.0.8"}', values: '_x55 1x5'}
      - {series: 'glimpse_direct_skipped_total{job="glimpse", instance="b", reason="firewall"}', values: '0+1.5x60'}
      - {series: 'glimpse_direct_skipped_info{job="glimpse", instance="b", reason="firewall", expected="false", remedy="repair firewall", address="10.1.0.9"}', values: '1x60'}
      - {series: 'glimpse_direct_skipped_total{job="glimpse", instance="b", reason="scheme"}', values: '0+3x60'}
      - {series: 'glimpse_direct_skipped_info{job="glimpse", instance="b", reason="scheme", expected="false", remedy="repair scheme", address="10.0.0.5"}', values: '1x60'}
      - {series: 'glimpse_direct_skipped_total{job="glimpse", instance="b", reason="network"}', values: '0+90x60'}
      - {series: 'glimpse_direct_skipped_info{job="glimpse", instance="b", reason="network", expected="true", remedy="repair network", address="192.0.2.1"}', values: '1x60'}
      - {series: 'glimpse_direct_arrivals_total{job="glimpse-2", instance="c"}', values: '0+900x60'}
      - {series: 'glimpse_direct_skipped_total{job="glimpse-2", instance="c", reason="zone"}', values: '0+50x60'}
      - {series: 'glimpse_direct_skipped_info{job="glimpse-2", instance="c", reason="zone", expected="false", remedy="repair zone", address="10.2.0.1"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 60m
        alertname: GlimpseDirectDownloadsSkipped
        exp_alerts:
          - exp_labels: {job: glimpse, severity: warning}
            exp_annotations:
              summary: Only 50% of the downloads from glimpse go past the load balancer
              description: >-
                The other downloads work, but share the link of the load balancer. The most frequent reason is firewall
                (a saw the address 10.1.0.8): repair firewall. `glimpse top` shows the share of the last hour.
              runbook_url: docs/runbook.md#glimpsedirectdownloadsskipped

  - name: only other networks download, one node only redirects, and compression is skipped
    interval: 1m
    input_series:
      - {series: 'glimpse_direct_arrivals_total{job="glimpse", instance="a"}', values: '0x60'}
      - {series: 'glimpse_direct_skipped_total{job="glimpse", instance="a", reason="firewall"}', values: '0x60'}
      - {series: 'glimpse_direct_skipped_total{job="glimpse", instance="a", reason="network"}', values: '0+90x60'}
      - {series: 'glimpse_direct_skipped_info{job="glimpse", instance="a", reason="network", expected="true", remedy="repair network", address="192.0.2.1"}', values: '1x60'}
      - {series: 'glimpse_direct_arrivals_total{job="glimpse-2", instance="b"}', values: '0x60'}
      - {series: 'glimpse_direct_skipped_total{job="glimpse-2", instance="b", reason="firewall"}', values: '0+1x60'}
      - {series: 'glimpse_direct_skipped_info{job="glimpse-2", instance="b", reason="firewall", expected="false", remedy="repair firewall", address="10.1.0.7"}', values: '1x60'}
      - {series: 'glimpse_direct_arrivals_total{job="glimpse-2", instance="c"}', values: '0+9x60'}
      - {series: 'glimpse_compression_skipped_total{job="glimpse-3", instance="d", reason="coding"}', values: '0+9x60'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 60m}

  - name: a difference is one warning, and a trial is none
    interval: 1m
    input_series:
      - {series: 'glimpse_problems{job="glimpse", instance="a", kind="setting_differs"}', values: '1x10'}
      - {series: 'glimpse_problems{job="glimpse", instance="b", kind="setting_differs"}', values: '1x10'}
      - {series: 'glimpse_problems{job="glimpse", instance="a", kind="other_database"}', values: '0x10'}
      - {series: 'glimpse_problems{job="glimpse", instance="a", kind="trial"}', values: '1x10'}
    promql_expr_test:
      - expr: 'ALERTS'
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="GlimpseNodesDisagree", alertstate="firing", job="glimpse", kind="setting_differs", severity="warning"}'
            value: 1

  - name: the alert about crashes continues while the node is down
    interval: 1m
    input_series:
      - {series: 'glimpse_problems{job="glimpse", instance="a", kind="node_crashes"}', values: '0 stale 1 stale'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="GlimpseNodeCrashes"}', value: 1}]

  - name: only lasting failures of users wake somebody up, and only once
    interval: 1m
    input_series:
      - {series: 'glimpse_status_level{job="lasting", instance="a"}', values: '2x20'}
      - {series: 'glimpse_problems{job="lasting", instance="a", kind="transfers_fail"}', values: '1x20'}
      - {series: 'glimpse_status_level{job="burst", instance="b"}', values: '1x9 2x10'}
      - {series: 'glimpse_status_level{job="database", instance="c"}', values: '2x20'}
      - {series: 'glimpse_problems{job="database", instance="c", kind="database_refuses"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="GlimpseTransfersFail", job="lasting", severity="warning"}', value: 1}
          - {labels: '{alertname="GlimpseUsersFail", job="lasting", severity="critical"}', value: 1}
          - {labels: '{alertname="GlimpseDatabaseRefuses", job="database", severity="critical"}', value: 1}

  - name: a dead load balancer raises one alert, and a short outage raises none
    interval: 1m
    input_series:
      - {series: 'glimpse_status_level{job="dead", instance="a"}', values: '2x20'}
      - {series: 'glimpse_problems{job="dead", instance="a", kind="endpoint_fails"}', values: '1x20'}
      - {series: 'glimpse_problems{job="dead", instance="b", kind="endpoint_fails"}', values: '1x20'}
      - {series: 'glimpse_problems{job="short", instance="c", kind="endpoint_fails"}', values: '0x18 1 1'}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="GlimpseUnreachable", job="dead"}', value: 1}]

  - name: a disabled node needs attention, and a long drain does not
    interval: 1m
    input_series:
      - {series: 'glimpse_problems{job="disabled", instance="a", kind="out_of_service"}', values: '1x20'}
      - {series: 'glimpse_status_level{job="disabled", instance="a"}', values: '1x20'}
      - {series: 'glimpse_problems{job="drain", instance="b", kind="out_of_service"}', values: '1x20'}
      - {series: 'glimpse_status_level{job="drain", instance="b"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="GlimpseNeedsAttention", job="disabled"}', value: 1}]

  - name: one failed run of an hourly service is no alert
    interval: 1m
    input_series:
      - {series: 'glimpse_problems{job="glimpse", instance="a", kind="service_fails"}', values: '0x5 1x70'}
      - {series: 'glimpse_service_failures_total{job="glimpse", instance="a", service="purger"}', values: '0x5 1x70'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 75m}

  - name: waits and failures count, except those of a user's own server
    interval: 1m
    input_series:
      - {series: 'glimpse_first_byte_seconds_bucket{job="service", le="2"}', values: '0x20'}
      - {series: 'glimpse_first_byte_seconds_bucket{job="service", le="8"}', values: '0+9x20'}
      - {series: 'glimpse_first_byte_seconds_bucket{job="service", le="+Inf"}', values: '0+9x20'}
      - {series: 'glimpse_http_requests_total{job="service", route="GET /x", result="failed"}', values: '0+9x20'}
      - {series: 'glimpse_http_requests_total{job="user", route="GET /x", result="answered"}', values: '0+9x20'}
      - {series: 'glimpse_http_request_seconds_count{job="user", route="GET /x", code="503"}', values: '0+9x20'}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="GlimpseErrors", job="service"}', value: 1}
          - {labels: '{alertname="GlimpseSlowDownloads", job="service"}', value: 1}

  - name: one node has a wrong password, and the alerts name it
    interval: 1m
    input_series:
      - {series: 'glimpse_keystone_unavailable{job="glimpse", instance="a"}', values: '0x9'}
      - {series: 'glimpse_keystone_unavailable{job="glimpse", instance="b"}', values: '1x9'}
      - {series: 'glimpse_problems{job="glimpse", instance="b", kind="stepped_aside"}', values: '1x9'}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing", severity="warning"})'
        eval_time: 3m
        exp_samples: [{labels: '{alertname="GlimpseNodeSteppedAside", instance="b"}', value: 1}]
    alert_rule_test:
      - alertname: GlimpseKeystoneUnavailable
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: glimpse, severity: critical}
            exp_annotations:
              summary: 'Keystone does not validate the tokens for glimpse; nodes: b'
              runbook_url: docs/runbook.md#glimpsekeystoneunavailable
              description: >-
                Requests with new tokens fail, and all others after auth.keystone.outage_grace. `glimpse cluster status`
                or `glimpse top` says whether Keystone does not answer or refuses the login. Restore Keystone, or
                correct auth.keystone and reload the nodes.
