# Values of the chart with their defaults. docs/kubernetes.md describes the installation, and the folder examples has
# complete files.

replicaCount: 3                 # several nodes form a cluster, and need MySQL or MariaDB
allowOutage: false              # true: helm upgrade may stop the last ready pod while another pod is down

image:
  repository: glimpse
  tag: ""                       # "": appVersion of the chart
  pullPolicy: IfNotPresent

# Keys of glimpse.yaml; docs/keys.md lists all of them. The chart sets data_dir, the addresses, the size of the
# disk cache and the cluster, unless you set them here. The result is stored in a Secret.
config:
  # resources must have 512 MiB more, which is enough for a disk cache of 3 TiB, and 72 MiB for each further TiB. With less,
  # a node makes its memory cache smaller.
  cache: {memory: {size: 2GiB}}

# An existing Secret whose keys are variables such as GLIMPSE_AUTH_KEYSTONE_PASSWORD. They replace keys of config.
envSecret: ""

# An existing Secret with a glance-api.conf. `glimpse adopt` converts it at each start. Sections of config
# replace those of the result; put no passwords there, because the pods show them. Only api.delayed_delete and
# api.scrub_time stay, unless config has these keys.
glanceSecret: ""

# Further Secrets with settings of Glance, as sources of a projected volume: pod.etcSources.glance_api of OpenStack-Helm.
glanceSources: []

# An existing Secret with the files of `glimpse cluster init`. "": the chart creates one at the first installation.
clusterSecret: ""

persistence:                    # the data folder of each node, with its disk cache
  enabled: true                 # false: a temporary folder, so each restart begins with an empty cache. It takes no uploads
  size: 100Gi                   # a later change of these three values needs further steps, which helm upgrade names
  storageClass: ""              # "": the default class. Choose fast local disks

service:                        # the Image API, on port 9292
  annotations: {}
  spec: {type: ClusterIP}       # fields of the Service

tls:                            # the Image API over TLS, for a Service whose clients expect it
  secret: ""                    # an existing Secret with tls.crt and tls.key; "": no TLS
  port: 443                     # of the pods. With 9292, the API without TLS moves to the port 9291 of the pods

resources:                      # of the node, and of the init containers that run before it
  requests: {cpu: 500m, memory: 2560Mi}
  limits: {memory: 2560Mi}

pod:                            # fields of the pods, such as nodeSelector, tolerations, affinity and imagePullSecrets
  terminationGracePeriodSeconds: 1860   # more than limits.shutdown_delay and limits.shutdown_grace together
  automountServiceAccountToken: false
  # runAsUser, runAsGroup and fsGroup are 42415 unless you set them. OpenShift chooses them for a new release.
  # With fsGroupChangePolicy: OnRootMismatch, a very large cache starts faster, but runAsUser can't change.
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}

extraVolumes: []
extraVolumeMounts: []

monitoring:                     # metrics and alerts for the Prometheus Operator, and a dashboard for the sidecar of Grafana
  enabled: false
  labels: {}                    # labels by which your Prometheus finds its objects, such as {release: prometheus}
