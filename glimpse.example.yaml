# The keys of a Glimpse node that many operators set, with their defaults.
# docs/configuration.md has all others. You can leave out every key that has the
# right value here. An unknown key is an error.
#
# Keys can also be set in the environment (GLIMPSE_CACHE_MEMORY_SIZE=2GiB) and
# on the command line (--set cache.memory.size=2GiB).
#
# Relative paths of data begin at data_dir, and relative paths of other files
# at the folder of this file.
# Sizes: 512MiB, 10GiB, 1TB. Durations: 10s, 5m, 1h30m. Percentages: 5%.
#
# go test ./cmd/glimpse/config -update writes this file from the source.

data_dir: ./glimpse-data        # the node writes all its files here, except where another key names a path

trial: false                    # true: the node never removes or replaces stored data, and joins only other trials.
                                # Set it for every test with a copy of a database, see docs/deletion.md

node:
  name: ""                      # "": the host name
  zone: ""                      # nodes with a fast network between them have the same zone
  role: member                  # member | client; a client owns no data and reads no image store

listen:
  api: 127.0.0.1:9292           # Image API
  peer: 127.0.0.1:9293          # requests from other nodes; used only in a cluster
  gossip: 127.0.0.1:7946        # list of nodes, UDP and TCP; used only in a cluster
  ops: 127.0.0.1:9294           # status page, /metrics, /livez, /readyz, /debug/pprof and the cluster commands; or
                                # unix:PATH
  ops_tls:                      # ops requires client certificates; needed if ops is not on loopback
    cert: ""
    key: ""
    client_ca: ""
  monitoring: ""                # additional listener with only /metrics, /livez and /readyz, for other machines, such
                                # as 0.0.0.0:9295. It needs no certificates. "": none
  tls:                          # additional listener for the Image API over TLS
    address: ""                 # "": no such listener
    cert: ""
    key: ""
    client_ca: ""               # clients need a certificate of this CA; "": they need none

limits:
  shutdown_delay: 0s            # after SIGTERM, the node accepts connections for this time, while /readyz answers
                                # 503: set it to the time that your load balancer needs to notice
  shutdown_grace: 30m           # then running uploads and downloads have this time to finish

log:
  level: info                   # debug | info | warn | error
  format: text                  # text | json
  trusted_proxies: []           # networks of your load balancers: their X-Forwarded-For header names the client, for
                                # the log and for api.direct_downloads

tracing:
  endpoint: ""                  # URL of an OpenTelemetry collector (OTLP over HTTP), such as http://collector:4318;
                                # "": no traces. See docs/monitoring.md
  sampling_ratio: 1%            # the share of the requests that are recorded

auth:
  mode: none                    # none | trusted-headers | keystone; with none, every caller is an admin; it works
                                # only on loopback
  trusted_headers:              # for the mode trusted-headers, see docs/configuration.md
    from: [127.0.0.0/8]         # networks of the proxies that set X-User-Id, X-Project-Id and X-Roles
  keystone:
    auth_url: http://127.0.0.1:5000/v3
    username: glance            # the service user, with its password ...
    password: ""
    project_name: service
    user_domain_name: Default
    project_domain_name: Default
    application_credential_id: "" # ... or with an application credential
    application_credential_secret: ""
    region_name: ""
    interface: internal         # public | internal | admin
    cafile: ""                  # PEM file with additional trusted CAs
    www_authenticate_uri: ""    # the address of Keystone in 401 responses; "": auth_url
  policy_file: policy.yaml      # rules in the format of oslo.policy that replace the defaults, see docs/policy.md.
                                # This default file may be missing; "": none

registry:                       # the database
  url: sqlite:registry.db       # or mysql://user:password@host:3306/glance, or the value of connection from a
                                # glance-api.conf. Or the address of a Glance such as https://images.example.org:9292,
                                # see docs/caching-glance.md

default_store: main             # receives uploads that name no store. "": this node accepts no uploads, because all
                                # its stores are read-only
stores:                         # image stores by id, see docs/stores.md
  main:
    type: file
    path: images
    shared: false               # true: all nodes mount this folder (for example NFS); false: each node has its own
                                # folder
    # Keys of all types:
    # description: ""           # users see it in /v2/info/stores
    # weight: 0                 # if an image has several copies, the store with the highest weight is read first
    # read_only: false          # true: the store receives no uploads
    # store_as: original        # original | raw; raw: store the raw disk of a qcow2 image, so that Ceph can clone it,
    #                           # see docs/stores.md
    # keep: []                  # images that get a copy in this store without a command, such as [{visibility:
    #                           # public}], see docs/stores.md
  # web:                        # images whose locations are http:// or https:// URLs; read-only
  #   type: http
  #   ca_file: ""               # PEM file with trusted CAs; "": those of the system
  #   proxy: ""                 # URL of an HTTP proxy, or environment. The proxy then decides which servers can be
  #                             # reached
  # ceph:                       # a pool of Ceph RBD; needs a node of `make build-ceph`
  #   type: rbd
  #   conf: /etc/ceph/ceph.conf # it names the monitors and the keyring; "": the default path of Ceph
  #   pool: images
  #   user: glance              # the cephx user without "client."; "": the user in conf
  # s3:                         # a bucket of Amazon S3, Ceph's radosgw, MinIO and others
  #   type: s3
  #   endpoint: https://s3.example.org # without the bucket
  #   bucket: images
  #   access_key: ""
  #   secret_key: ""
  #   region: ""                # "": the region in the name of Amazon's host, otherwise us-east-1
  #   cacert: ""                # PEM file with trusted CAs; "": those of the system
  # obj:                        # OpenStack Swift or Ceph's gateway. The keys are Glance's options without
  #                             # swift_store_
  #   type: swift
  #   auth_url: https://keystone:5000/v3
  #   auth_version: 3           # 1 (tempauth), 2 or 3
  #   user: service:glance      # project:user; for version 1 account:user
  #   key: ""                   # the password
  #   user_domain_id: default   # or user_domain_name
  #   project_domain_id: default # or project_domain_name
  #   container: glance
  #   create_container_on_put: false # true: uploads create missing containers
  #   region: ""
  #   cacert: ""                # PEM file with trusted CAs; "": those of the system

cache:
  disk:
    path: cache
    size: 10GiB                 # 0: no disk cache
  memory:
    size: 512MiB                # cached data and the buffers of all transfers
  verify: always                # always | once; check each chunk of the disk cache whenever it is sent, or only at
                                # its first use after a start; see docs/configuration.md
  warm: []                      # images that enter the cache before a client reads them, such as [{tag: golden},
                                # {visibility: public, name: "ubuntu-*", zones: [east, west]}]. See docs/caches.md

cluster:                        # a single node needs none of these keys
  label: ""                     # name of the cluster. Its nodes use the same label and the same MySQL or MariaDB
                                # database; "": a single node
  join: []                      # gossip addresses of some nodes, as host:port or dns:name:port; the database lists
                                # the others
  keyring_file: ""              # gossip keys, one per line; the first one encrypts. Needed if listen.gossip is not on
                                # loopback
  tls:                          # see `glimpse cluster init` and `glimpse cluster cert`. Needed if listen.peer is not
                                # on loopback
    ca: ""
    cert: ""
    key: ""
  advertise:                    # addresses for other nodes and for `glimpse pull`, if they differ from listen
    api: ""
    peer: ""
    gossip: ""
  edge: false                   # true: nodes of other zones can't connect to this zone. It reads no image store for
                                # others, and join lists only its own nodes

api:                            # options of Glance with the same names
  public_endpoint: ""           # address in links; "": the Host header of the request
  show_multiple_locations: false # true: users see the locations of an image, and may change them. This lets them
                                # replace the data of an image
  show_image_direct_url: false  # true: users see where an image is stored. Neither key shows the credentials of a
                                # configured store
  direct_downloads: []          # networks whose clients are redirected from the load balancer to a node, such as
                                # [{network: 10.1.0.0/16, zone: rack-1}]. See docs/direct-downloads.md
  compress_downloads: []        # zstd | gzip; codings for whole downloads of clients that decode them. gzip pays only
                                # if the network is the limit. See docs/direct-downloads.md
  image_size_cap: 1TiB
  user_storage_quota: 0         # bytes that each project may store, such as 500GiB; 0: no limit. See docs/quotas.md
  hash_after_upload: false      # true: an uploaded image is active before its checksum and os_hash_value are known.
                                # See docs/configuration.md
  metadata_encryption_key: ""   # encrypts image locations in the database: 16, 24 or 32 bytes, the same as in Glance
                                # on this database
  delayed_delete: false         # true: the data of deleted images stays for scrub_time, and `glimpse image restore`
                                # brings them back
  scrub_time: 0s                # Glance's number of seconds, with a unit

links:                          # downloads without a token, also for Ironic, see docs/links.md
  keys: []                      # secrets of at least 32 characters, the same on all nodes. The first one signs links,
                                # and all are accepted; []: no links
  swift_keys: []                # secrets with which Ironic signs temporary URLs of Swift. Each one gives access to
                                # all active images; []: no such URLs
  max_lifetime: 24h             # no link that a node makes is valid for longer

cors:                           # web pages that may use the API, such as Horizon for direct uploads
  allowed_origin: []            # such as [https://horizon.example.org]; "*": all pages

import:                         # images that are staged, downloaded from a URL, or copied to further stores
  plugins: []                   # image_decompression | image_conversion | inject_image_metadata | no_op; they run in
                                # this order, and not for copy-image
  work_dir: import              # folder for the files of image_conversion; each conversion needs the space of the
                                # image twice
  convert_to: raw               # raw | qcow2 | vmdk; used by image_conversion
  methods: [glance-direct, web-download, copy-image] # glance-direct | web-download | copy-image | glance-download;
                                # []: no import
  allowed_hosts: []             # names, addresses, or patterns such as "*.example.org"; []: all. Only a name or an
                                # address allows this machine and link-local addresses
  proxy: ""                     # for web-download: URL of an HTTP proxy, or environment for http_proxy, https_proxy
                                # and no_proxy; "": none

notifications:                  # events about images for Ceilometer and other services, see docs/notifications.md
  transport_url: ""             # as in Glance: rabbit://user:password@host:5672/vhost, also with several hosts. "":
                                # no RabbitMQ
  ssl: false                    # true: TLS to RabbitMQ
  ssl_ca_file: ""               # PEM file with trusted CA certificates; "": those of the system
  webhook_url: ""               # this address receives each event as a CloudEvent. "": none
  webhook_token: ""             # sent in the header Authorization: Bearer
  audit:                        # two events in the format CADF for each request to the API, as keystonemiddleware's
                                # filter audit writes them
    driver: noop                # noop | messagingv2 | log; messagingv2: to RabbitMQ and the webhook; log: to the log
                                # of this node
