# The keys of a Glimpse node that many operators set, with their defaults.
# docs/keys.md describes all keys. You can leave out every key that has the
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

node:                           # the place of this node in its cluster
  name: ""                      # name of the node in the status and in commands; "": the host name
  zone: ""                      # nodes with a fast network between them have the same zone
  role: member                  # member | client; a client node gets all data from member nodes, and caches nothing
                                # for them, see docs/compute-hosts.md

listen:                         # the addresses at which the node accepts connections, as host:port
  api: 127.0.0.1:9292           # the Image API
  peer: 127.0.0.1:9293          # requests from other nodes; used only in a cluster
  gossip: 127.0.0.1:7946        # the nodes tell each other who is alive, over UDP and TCP; used only in a cluster
  ops: 127.0.0.1:9294           # status page, /metrics, /livez, /readyz, /debug/pprof and the cluster commands.
                                # unix:PATH is a Unix socket
  ops_tls:                      # TLS with client certificates for listen.ops; needed if that address is not on
                                # loopback
    cert: ""                    # PEM file with the certificate of the listener
    key: ""                     # PEM file with its private key
    client_ca: ""               # PEM file; clients need a certificate of this CA
  monitoring: ""                # additional listener with only /metrics, /livez and /readyz, for other machines, such
                                # as 0.0.0.0:9295. It needs no certificates. "": none
  tls:                          # additional listener for the Image API over TLS
    address: ""                 # such as 0.0.0.0:9443; "": no such listener
    cert: ""                    # PEM file with the certificate of the listener
    key: ""                     # PEM file with its private key
    client_ca: ""               # PEM file; clients need a certificate of this CA. "": they need none

limits:                         # limits for slow clients, and the times of a shutdown
  send_rate: 0                  # bytes per second of image data that the node sends, to clients and to other nodes
                                # together; at least 64KiB. 0: no limit
  shutdown_delay: 0s            # after SIGTERM, the node still accepts connections for this time, while /readyz
                                # answers 503. Set it to the time that your load balancer needs to notice that
  shutdown_grace: 30m           # after shutdown_delay, running uploads and downloads have this time to finish

log:
  level: info                   # debug | info | warn | error; the log has messages of this level and above
  format: text                  # text | json; the form of each line
  trusted_proxies: []           # networks of your load balancers: their X-Forwarded-For header names the client, for
                                # the log and for api.direct_downloads

tracing:
  endpoint: ""                  # URL of an OpenTelemetry collector (OTLP over HTTP), such as http://collector:4318;
                                # "": no traces. See docs/monitoring.md
  sampling_ratio: 1%            # the share of the requests that are recorded

auth:                           # who the caller is, and what the caller may do
  mode: none                    # none | local | trusted-headers | keystone; how the node identifies the caller. With
                                # none, every caller is an admin. With local, root, the node's user and its group are
                                # admins, and other accounts are refused. With both, the API may listen only on
                                # loopback
  trusted_headers:              # for the mode trusted-headers, see docs/configuration.md
    from: [127.0.0.0/8]         # networks of the proxies that set X-User-Id, X-Project-Id and X-Roles
  keystone:                     # for the mode keystone. The node logs in with username and password, or with an
                                # application credential
    auth_url: http://127.0.0.1:5000/v3 # address of Keystone
    username: glance            # the service user
    password: ""                # its password
    project_name: service       # the project to which the service user logs in
    user_domain_name: Default   # domain of the service user
    project_domain_name: Default # domain of this project
    application_credential_id: "" # an application credential, instead of username and password
    application_credential_secret: "" # its secret
    region_name: ""             # the node uses the endpoints of this region in Keystone's catalog; "": of any region
    interface: internal         # public | internal | admin; the node validates tokens at Keystone's endpoint with
                                # this interface; "": at auth_url
    cafile: ""                  # PEM file with additional trusted CAs
    www_authenticate_uri: ""    # the address of Keystone in 401 responses; "": auth_url
  policy_file: policy.yaml      # rules in the format of oslo.policy that replace the defaults, see docs/policy.md.
                                # Only the default file may be missing: the node then reads policy.json, if there is
                                # one. "": no file

registry:                       # the database
  url: sqlite:registry.db       # sqlite:PATH, mysql://user:password@host:3306/glance, or the value of connection from
                                # a glance-api.conf. Or the address of a Glance, such as
                                # https://images.example.org:9292, see docs/caching-glance.md. A reload changes only
                                # the user and the password

default_store: main             # the store for uploads that name no store. "": this node accepts no uploads, because
                                # all its stores are read-only
stores:                         # image stores by id, see docs/stores.md
  main:                         # a folder, local or shared
    type: file
    path: images                # folder for the images; a relative path begins at data_dir
    shared: false               # true: all nodes mount this folder (for example NFS); false: each node has its own
                                # folder
    # Keys of all types:
    # description: ""           # users see this text in /v2/info/stores
    # weight: 0                 # if an image has several copies, the store with the highest weight is read first
    # read_only: false          # true: the store receives no uploads
    # store_as: original        # original | raw; raw: store the raw disk of a qcow2 image, so that Ceph can clone it.
    #                           # See docs/ceph.md
    # keep: []                  # rules for images that get a copy in this store, such as [{visibility: public}]. See
    #                           # docs/store-copies.md
  # web:                        # images whose locations are http:// or https:// URLs; read-only
  #   type: http
  #   ca_file: ""               # PEM file with trusted CAs; "": those of the system
  #   proxy: ""                 # HTTP proxy: a URL, or the word environment to use http_proxy, https_proxy and
  #                             # no_proxy. The proxy then decides which servers users can reach; "": none
  # ceph:                       # a pool of Ceph RBD; needs the package with Ceph, see docs/stores.md
  #   type: rbd
  #   conf: /etc/ceph/ceph.conf # Ceph's configuration, which names the monitors and the keyring; "": the default path
  #                             # of Ceph
  #   pool: images              # the pool for the images
  #   user: glance              # the cephx user without "client."; "": the user in conf
  # s3:                         # a bucket of Amazon S3, Ceph's radosgw, MinIO and others
  #   type: s3
  #   endpoint: https://s3.example.org # URL of the server, without the bucket
  #   bucket: images            # the bucket for the images
  #   access_key: ""            # id of the account's access key
  #   secret_key: ""            # its secret
  #   region: ""                # region of the bucket; "": the region in the name of Amazon's host, otherwise
  #                             # us-east-1
  #   cacert: ""                # PEM file with trusted CAs; "": those of the system
  # obj:                        # OpenStack Swift or Ceph's gateway. The keys are Glance's options without
  #                             # swift_store_
  #   type: swift
  #   auth_url: https://keystone:5000/v3 # address of Keystone, or of Swift's own authentication
  #   auth_version: 3           # 1 (tempauth), 2 or 3 (Keystone)
  #   user: service:glance      # project:user; with auth_version 1, account:user
  #   key: ""                   # the password
  #   user_domain_id: default   # domain of the user; without this key and user_domain_name, it is default
  #   project_domain_id: default # domain of the project; without this key and project_domain_name, it is default
  #   container: glance         # the container for the images
  #   create_container_on_put: false # true: uploads create missing containers
  #   region: ""                # region of Swift in Keystone's catalog; "": any
  #   cacert: ""                # PEM file with trusted CAs; "": those of the system

cache:                          # copies of image data in the memory and on the disk of this node, see docs/caches.md
  disk:
    path: cache                 # folder of the disk cache
    size: 10GiB                 # the most that the disk cache stores; 0: no disk cache. A node that has started with
                                # 0 needs a restart for another size
  memory:
    size: 512MiB                # memory for cached data and for the buffers of all transfers, see
                                # docs/configuration.md
  verify: always                # always | once; always: check data of the disk cache at each read; once: only at its
                                # first use after a start. See docs/configuration.md
  warm: []                      # images that enter the cache before a client reads them, such as [{tag: golden},
                                # {visibility: public, name: "ubuntu-*", zones: [east, west]}]. See docs/caches.md

cluster:                        # a single node needs none of these keys, see docs/clustering.md
  label: ""                     # name of the cluster. Its nodes use the same label and the same MySQL or MariaDB
                                # database; "": a single node
  join: []                      # gossip addresses of some nodes, as host:port or dns:name:port; the database lists
                                # the others
  keyring_file: ""              # file with the gossip keys, one per line; the first one encrypts. Needed if
                                # listen.gossip is not on loopback
  tls:                          # PEM files from `glimpse cluster init` and `glimpse cluster cert`. Needed if
                                # listen.peer is not on loopback
    ca: ""                      # certificate of the cluster's CA
    cert: ""                    # certificate of this node
    key: ""                     # private key of this node
  advertise:                    # addresses as host:port under which others reach this node, if they differ from those
                                # in listen
    api: ""                     # for `glimpse pull` and for direct downloads
    peer: ""                    # for requests of other nodes
    gossip: ""                  # for the gossip of other nodes
  edge: false                   # true: nodes of other zones can't connect to this zone. They get from it only the
                                # data of its own stores. In such a zone, cluster.join lists only nodes of the zone

api:                            # the Image API. Glance's options have the same names here
  public_endpoint: ""           # the address of the service in the URLs of answers; "": the Host header of the
                                # request
  show_multiple_locations: false # true: users see the locations of an image, and may change them. This lets them
                                # replace the data of an image
  show_image_direct_url: false  # true: users see where an image is stored, but never the credentials of a configured
                                # store
  direct_downloads: []          # networks whose clients are redirected from the load balancer to a node, such as
                                # [{network: 10.1.0.0/16, zone: rack-1}]. See docs/direct-downloads.md
  compress_downloads: []        # zstd | gzip; the node may compress whole downloads with these codings. Add gzip only
                                # if the network limits the speed. See docs/direct-downloads.md
  image_size_cap: 1TiB          # the largest size of an image
  user_storage_quota: 0         # bytes that each project may store, such as 500GiB; 0: no limit. See docs/quotas.md
  hash_after_upload: false      # true: an uploaded image is active before its checksum and os_hash_value are known.
                                # See docs/configuration.md
  metadata_encryption_key: ""   # encrypts image locations in the database: 16, 24 or 32 bytes, the same as in Glance
                                # on this database
  delayed_delete: false         # true: the data of deleted images stays for scrub_time, and `glimpse image restore`
                                # brings them back
  scrub_time: 0s                # how long delayed_delete keeps the data. Unlike in Glance, the number needs a unit

links:                          # downloads without a token, also for Ironic, see docs/links.md
  keys: []                      # secrets of at least 32 characters, the same on all nodes. The first one signs links,
                                # and all are accepted; []: no links
  swift_keys: []                # secrets with which Ironic signs temporary URLs of Swift. Each one gives access to
                                # all active images; []: no such URLs
  max_lifetime: 24h             # the longest time for which a new link is valid

cors:                           # web pages that may use the API, such as Horizon for direct uploads. The keys are
                                # those of Glance's [cors]
  allowed_origin: []            # the web pages, such as [https://horizon.example.org]; "*": all pages

import:                         # images that are staged, downloaded from a URL, or copied to further stores, see
                                # docs/import.md
  plugins: []                   # image_decompression | image_conversion | inject_image_metadata | no_op; steps that
                                # change an imported image, in the order of your list. copy-image runs none
  work_dir: import              # folder for the files of image_conversion; each conversion needs the space of the
                                # image twice
  convert_to: raw               # raw | qcow2 | vmdk; the format that image_conversion writes
  methods: [glance-direct, web-download, copy-image] # glance-direct | web-download | copy-image | glance-download;
                                # the import methods that users may choose; []: no import
  allowed_hosts: []             # hosts that the URLs of web-download and of new http locations may have: names,
                                # addresses, or patterns such as "*.example.org"; []: all. A host on this machine or
                                # with a link-local address needs its own entry, not a pattern
  proxy: ""                     # HTTP proxy for web-download: a URL, or the word environment to use http_proxy,
                                # https_proxy and no_proxy; "": none

notifications:                  # events about images for Ceilometer and other services, see docs/notifications.md
  transport_url: ""             # as in Glance: rabbit://user:password@host:5672/vhost, also with several hosts. "":
                                # no RabbitMQ
  ssl: false                    # true: TLS to RabbitMQ
  ssl_ca_file: ""               # PEM file with trusted CAs for RabbitMQ; "": those of the system
  webhook_url: ""               # this address receives each event as a CloudEvent. "": none
  webhook_token: ""             # the node sends it to the webhook in the header Authorization: Bearer
  audit:                        # two events in the format CADF for each request to the API, as keystonemiddleware's
                                # filter audit writes them
    driver: noop                # noop | messagingv2 | log; noop: no audit events; messagingv2: to RabbitMQ and the
                                # webhook; log: to the log of this node
