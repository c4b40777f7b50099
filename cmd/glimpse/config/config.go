package config

import (
	"log/slog"
	"net/netip"
	"time"

	"glimpse/proxy/access/identity"
	"glimpse/proxy/access/links"
	"glimpse/proxy/api"
	"glimpse/proxy/images/importing"
	"glimpse/proxy/images/importing/fetch"
	"glimpse/proxy/images/importing/plugins"
	"glimpse/proxy/reports/history"
	"glimpse/proxy/reports/notifications"
	"glimpse/proxy/sending/compression"
	"glimpse/proxy/sending/direct"
	"glimpse/registry/base/advice"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/settings"
	"glimpse/registry/image"
)

// Config is the configuration of a node. The package settings explains the tags. The comment of a field describes its
// key to operators: `go test ./cmd/glimpse/config -update` writes it to docs/keys.md and glimpse.example.yaml.
type Config struct {
	DataDir  string          `yaml:"data_dir" default:"./glimpse-data"` // the node writes all its files here, except where another key names a path
	Trial    bool            `yaml:"trial"`                             // true: the node never removes or replaces stored data, and joins only other trials. Set it for every test with a copy of a database, see docs/deletion.md
	Node     Node            `yaml:"node"`                              // the place of this node in its cluster
	Listen   Listen          `yaml:"listen"`                            // the addresses at which the node accepts connections, as host:port
	Limits   Limits          `yaml:"limits"`                            // limits for slow clients, and the times of a shutdown
	Log      Log             `yaml:"log"`
	History  history.Options `yaml:"history"` // the transfers of this node, see docs/transfers.md
	Tracing  Tracing         `yaml:"tracing"`
	Auth     Auth            `yaml:"auth"`     // who the caller is, and what the caller may do
	Registry Registry        `yaml:"registry"` // the database
	// the store for uploads that name no store. "": this node accepts no uploads, because all its stores are read-only
	DefaultStore string `yaml:"default_store" default:"main"`
	// folders whose volumes are lost at a restart. A file store on such a volume takes no uploads. The Helm
	// chart sets the key
	TemporaryFolders []string `yaml:"temporary_folders" is:"data" rare:"true"`
	// image stores by id, see docs/stores.md
	Stores map[string]Store `yaml:"stores" default:"{main: {type: file, path: images}}"`
	Cache  Cache            `yaml:"cache"` // copies of image data in the memory and on the disk of this node, see docs/caches.md
	Audit  Audit            `yaml:"audit"` // the nodes read stored data again, to find damage before a client needs the data
	// the most that a periodic service does on this node, see docs/services.md#limits. By default, the auditors follow
	// audit.rate and audit.store_rate, the rebalancer and the replicator follow cluster.rebalance_rate, and the others have no
	// limit
	Services Services      `yaml:"services" rare:"true"`
	Cluster  Cluster       `yaml:"cluster"` // a single node needs none of these keys, see docs/clustering.md
	API      API           `yaml:"api"`     // the Image API. Glance's options have the same names here
	Links    links.Options `yaml:"links"`   // downloads without a token, also for Ironic, see docs/links.md
	// web pages that may use the API, such as Horizon for direct uploads. The keys are those of Glance's [cors]
	CORS       api.CORS   `yaml:"cors"`
	Signatures Signatures `yaml:"signatures"` // for uploads to images with the four img_signature properties, see docs/differences-from-glance.md
	// images that are staged, downloaded from a URL, or copied to further stores, see docs/import.md
	Import        Import        `yaml:"import"`
	Notifications Notifications `yaml:"notifications"` // events about images for Ceilometer and other services, see docs/notifications.md

	// File is the path of the configuration file, or "" if there is none.
	File string `yaml:"-"`
	// Warnings describe valid settings that may not mean what the operator expects.
	Warnings []advice.Advice `yaml:"-"`

	sources map[string]string `yaml:"-"` // by the path of a key; see Setting.Source
}

// Node describes this node to the other nodes of its cluster.
type Node struct {
	Name string `yaml:"name"` // name of the node in the status and in commands; "": the host name
	Zone string `yaml:"zone"` // nodes with a fast network between them have the same zone
	// this node's share of the cached data. With 100%, the share follows the size of the node's cache, and 50% halves
	// it. Or give each node a plain number: a node with 2 then owns twice as much as a node with 1
	Weight Weight `yaml:"weight" default:"100%" rare:"true"`
	// a client node gets all data from member nodes, and caches nothing for them, see docs/compute-hosts.md
	Role string `yaml:"role" default:"member" oneof:"member|client"`
}

// Listen contains the addresses of the listeners.
type Listen struct {
	API  string `yaml:"api" default:"127.0.0.1:9292"`  // the Image API
	Peer string `yaml:"peer" default:"127.0.0.1:9293"` // requests from other nodes; used only in a cluster
	// the nodes tell each other who is alive, over UDP and TCP; used only in a cluster
	Gossip string `yaml:"gossip" default:"127.0.0.1:7946"`
	// status page, /metrics, /livez, /readyz, /debug/pprof and the cluster commands. unix:PATH is a Unix socket
	Ops    string `yaml:"ops" default:"127.0.0.1:9294"`
	OpsTLS OpsTLS `yaml:"ops_tls"` // TLS with client certificates for listen.ops; needed if that address is not on loopback
	// additional listener with only /metrics, /livez and /readyz, for other machines, such as 0.0.0.0:9295. It needs no
	// certificates. "": none
	Monitoring string `yaml:"monitoring"`
	// further host names under which browsers may reach this node, such as that of a load balancer. Needed only for listen.ops,
	// and for an API without Keystone; see docs/configuration.md#without-authentication
	AllowedHosts []string  `yaml:"allowed_hosts" rare:"true"`
	TLS          ListenTLS `yaml:"tls"` // additional listener for the Image API over TLS
}

// OpsTLS makes the operator API require client certificates.
type OpsTLS struct {
	Cert     string `yaml:"cert" is:"file" reload:"true"`      // PEM file with the certificate of the listener
	Key      string `yaml:"key" is:"file" reload:"true"`       // PEM file with its private key
	ClientCA string `yaml:"client_ca" is:"file" reload:"true"` // PEM file; clients need a certificate of this CA
}

// ListenTLS is an additional listener for the Image API over TLS.
type ListenTLS struct {
	Address string `yaml:"address"`                      // such as 0.0.0.0:9443; "": no such listener
	Cert    string `yaml:"cert" is:"file" reload:"true"` // PEM file with the certificate of the listener
	Key     string `yaml:"key" is:"file" reload:"true"`  // PEM file with its private key
	// PEM file; clients need a certificate of this CA. "": they need none
	ClientCA string `yaml:"client_ca" is:"file" reload:"true"`
}

// Limits protect the node from slow clients and too many connections, and control its shutdown.
type Limits struct {
	api.ClientLimits `yaml:",inline"`
	// bytes per second of image data that the node sends, to clients and to other nodes together; at least 64KiB. 0: no limit
	SendRate settings.Size `yaml:"send_rate" reload:"true"`
	// after SIGTERM, the node still accepts connections for this time, while /readyz answers 503. Set it to the time that your
	// load balancer needs to notice that
	ShutdownDelay time.Duration `yaml:"shutdown_delay" min:"0s" max:"24h"`
	// after shutdown_delay, running uploads and downloads have this time to finish
	ShutdownGrace time.Duration `yaml:"shutdown_grace" default:"30m" min:"1ms" max:"168h"`
}

// Log controls the log of the node.
type Log struct {
	// the log has messages of this level and above
	Level  string `yaml:"level" default:"info" oneof:"debug|info|warn|error" reload:"true"`
	Format string `yaml:"format" default:"text" oneof:"text|json"` // the form of each line
	// the node also appends its log to this file, in the form of OpenStack's oslo.log; "": to no file
	OsloFile string `yaml:"oslo_file" rare:"true"`
	// networks of your load balancers: their X-Forwarded-For header names the client, for the log and for api.direct_downloads
	TrustedProxies []netip.Prefix `yaml:"trusted_proxies"`
}

// ParseLevel returns the log level. Load has already checked the text.
func (l Log) ParseLevel() (level slog.Level) {
	_ = level.UnmarshalText([]byte(l.Level))
	return level
}

// Tracing configures OpenTelemetry.
type Tracing struct {
	// URL of an OpenTelemetry collector (OTLP over HTTP), such as http://collector:4318; "": no traces. See docs/monitoring.md
	Endpoint      string  `yaml:"endpoint" is:"url"`
	SamplingRatio Percent `yaml:"sampling_ratio" default:"1%"` // the share of the requests that are recorded
}

// Auth configures authentication and the policy.
type Auth struct {
	// how the node identifies the caller. With none, every caller is an admin. With local, root, the node's user and its
	// group are admins, and other accounts are refused. With both, the API may listen only on loopback
	Mode  string `yaml:"mode" default:"none" oneof:"none|local|trusted-headers|keystone"`
	Force bool   `yaml:"force" rare:"true"` // true: allow the mode none on other addresses than loopback
	// for the mode trusted-headers, see docs/configuration.md#authentication-by-a-proxy
	TrustedHeaders TrustedHeaders `yaml:"trusted_headers"`
	// for the mode keystone. The node logs in with username and password, or with an application credential
	Keystone identity.KeystoneConfig `yaml:"keystone"`
	// rules in the format of oslo.policy that replace the defaults, see docs/policy.md. Only the default file may be missing:
	// the node then reads policy.json, if there is one. "": no file
	PolicyFile string `yaml:"policy_file" default:"policy.yaml" is:"file"`
	// folders with more policy files. They are read in the order of their names, after policy_file, and the last rule wins
	PolicyDirs []string `yaml:"policy_dirs" default:"[policy.d]" is:"file" protects:"true" rare:"true"`
	// false: also allow what the default rules before Glance 2023.1 allow
	EnforceNewDefaults bool `yaml:"enforce_new_defaults" default:"true" rare:"true"`
	// false: also accept tokens for a domain or the system. An admin of one domain is then an admin of all images
	EnforceScope bool `yaml:"enforce_scope" default:"true" rare:"true"`
	// Glance's file that protects custom properties, see docs/policy.md#protect-custom-properties; "": none
	PropertyProtectionFile string `yaml:"property_protection_file" is:"file" rare:"true"`
	// whether property_protection_file names roles or policy rules
	PropertyProtectionRuleFormat string `yaml:"property_protection_rule_format" default:"roles" oneof:"roles|policies" rare:"true"`
}

// TrustedHeaders contains the networks of the proxies that may set identity headers.
type TrustedHeaders struct {
	From []netip.Prefix `yaml:"from" default:"[127.0.0.0/8]"` // networks of the proxies that set X-User-Id, X-Project-Id and X-Roles
}

// Registry is the connection to the database.
type Registry struct {
	// sqlite:PATH, mysql://user:password@host:3306/glance, or the value of connection from a glance-api.conf. Or the address of
	// a Glance, such as https://images.example.org:9292, see docs/caching-glance.md. A reload changes only the user and the password
	URL secret.Text `yaml:"url" default:"sqlite:registry.db" reload:"true"`
	// only if url is the address of a Glance: PEM file with additional trusted CAs
	CAFile string `yaml:"ca_file" is:"file" rare:"true"`
	// a change that Glance makes in the same database is visible after at most this time
	MaxStaleness time.Duration `yaml:"max_staleness" default:"1s" min:"0s" max:"24h" rare:"true"`
	// while the database does not answer, the images in use and those of the node's zone stay available for this time; 0s: not at all
	OutageGrace time.Duration `yaml:"outage_grace" default:"5m" min:"0s" max:"168h" rare:"true"`
	// the most connections of this node to the database; an idle node keeps 1, or about 4 if the database is far away. Lists of
	// images use at most half of them, and at most 8
	MaxOpenConns int `yaml:"max_open_conns" default:"8" min:"1" max:"10000" rare:"true"`
	// the node refuses to start with a version of Glance's tables that it does not know, unless this key names the version
	AcceptSchema string `yaml:"accept_schema" rare:"true"`

	// Upstream is the address of the Image service that URL contained, or "". URL is then a local file without images.
	Upstream string `yaml:"-"`
}

// Cache configures the data cache of this node.
type Cache struct {
	Disk   DiskCache   `yaml:"disk"`
	Memory MemoryCache `yaml:"memory"`
	// always: check data of the disk cache at each read; once: only at its first use after a start. See
	// docs/configuration.md#checks-of-the-disk-cache
	Verify string `yaml:"verify" default:"always" oneof:"always|once"`
	// whether images with the same content share their cached data. verified: yes, if Glimpse itself has computed their
	// hashes; project: the same, but only within one project; off: never
	Share     string `yaml:"share" default:"verified" oneof:"verified|project|off" rare:"true"`
	ReadAhead int    `yaml:"read_ahead" default:"8" min:"0" max:"1000" rare:"true"` // chunks of 4 MiB that a download fetches in advance
	// chunks that one download fetches at the same time. If neither this key nor read_ahead is set, nodes read
	// further ahead in slow stores; see docs/sizing.md#the-store
	FillStreams int `yaml:"fill_streams" default:"4" min:"1" max:"1000" rare:"true"`
	// images that enter the cache before a client reads them, such as [{tag: golden}, {visibility: public, name:
	// "ubuntu-*", zones: [east, west]}]. See docs/caches.md
	Warm []WarmRule `yaml:"warm"`
}

// DiskCache is the part of the cache on disk.
type DiskCache struct {
	Path string `yaml:"path" default:"cache" is:"data"` // folder of the disk cache
	// the most that the disk cache stores; 0: no disk cache. A node that has started with 0 needs a restart for another size
	Size    settings.Size `yaml:"size" default:"10GiB" reload:"true"`
	MinFree Percent       `yaml:"min_free" default:"5%" max:"99.9999%" reload:"true" rare:"true"` // the cache leaves this part of the file system free
	// when the disk cache has filled this part of its size, it removes data in the background
	HighMark Percent `yaml:"high_mark" default:"99.95%" reload:"true" rare:"true"`
	// this removal ends when the disk cache has filled no more than this part
	LowMark Percent `yaml:"low_mark" default:"99.9%" reload:"true" rare:"true"`
}

// MemoryCache is the part of the cache in memory. Its buffers also serve all transfers.
type MemoryCache struct {
	// memory for cached data and for the buffers of all transfers, see docs/configuration.md#memory
	Size settings.Size `yaml:"size" default:"512MiB" min:"16MiB" reload:"true"`
}

// Audit configures the repeated verification of stored data.
type Audit struct {
	CachePeriod time.Duration `yaml:"cache_period" default:"720h" min:"0s" max:"8784h" rare:"true"` // the node reads each cached chunk again within this time; 0s: never
	// bytes per second that the node reads from its disk cache for this check; 0: no limit
	Rate settings.Size `yaml:"rate" default:"16MiB" reload:"true" rare:"true"`
	// the nodes together read each image in the stores again within this time, and repair it from other copies; 0s: never
	StorePeriod time.Duration `yaml:"store_period" default:"720h" min:"0s" max:"8784h" rare:"true"`
	// bytes per second that the node reads from the stores for this check; 0: no limit
	StoreRate settings.Size `yaml:"store_rate" default:"16MiB" reload:"true" rare:"true"`
}

// Cluster configures the connections between nodes.
type Cluster struct {
	// name of the cluster. Its nodes use the same label and the same MySQL or MariaDB database; "": a single node
	Label string `yaml:"label"`
	// gossip addresses of some nodes, as host:port or dns:name:port; the database lists the others
	Join []string `yaml:"join"`
	// file with the gossip keys, one per line; the first one encrypts. Needed if listen.gossip is not on loopback
	KeyringFile string `yaml:"keyring_file" is:"file"`
	// PEM files from `glimpse cluster init` and `glimpse cluster cert`. Needed if listen.peer is not on loopback
	TLS ClusterTLS `yaml:"tls"`
	// addresses as host:port under which others reach this node, if they differ from those in listen
	Advertise Advertise `yaml:"advertise"`
	// wan: nodes wait longer for each other, and compress data between zones more strongly
	Profile string `yaml:"profile" default:"lan" oneof:"lan|wan" rare:"true"`
	// true: nodes of other zones can't connect to this zone. They get from it only the data of its own stores. In such
	// a zone, cluster.join lists only nodes of the zone
	Edge bool `yaml:"edge"`
	// bytes per second that the node copies between caches in the background. Three kinds of data each get this rate:
	// data that has a new owner, second copies, and new uploads; 0: no limit
	RebalanceRate settings.Size `yaml:"rebalance_rate" default:"50MiB" rare:"true"`
	// if the node that owns some data answers late, this node asks a second node too. This key limits the share of
	// requests with such a second attempt; 0%: never
	HedgeBudget Percent `yaml:"hedge_budget" default:"5%" rare:"true"`
	// the cluster forgets a missed node after this time, for platforms that give each new node another name; 0s: never
	ForgetAfter time.Duration `yaml:"forget_after" default:"0s" min:"0s" max:"8784h" rare:"true"`
}

// ClusterTLS contains the certificate files for connections between nodes.
type ClusterTLS struct {
	CA   string `yaml:"ca" is:"file"`   // certificate of the cluster's CA
	Cert string `yaml:"cert" is:"file"` // certificate of this node
	Key  string `yaml:"key" is:"file"`  // private key of this node
}

// Advertise contains the addresses for other nodes, if they differ from those of the listeners.
type Advertise struct {
	API    string `yaml:"api" is:"address"`    // for `glimpse pull` and for direct downloads
	Peer   string `yaml:"peer" is:"address"`   // for requests of other nodes
	Gossip string `yaml:"gossip" is:"address"` // for the gossip of other nodes
}

// API contains options of the Image API. They have the same names as in Glance.
type API struct {
	api.Options          `yaml:",inline"`
	direct.Rules         `yaml:",inline"`
	compression.Settings `yaml:",inline"`
	ImageSizeCap         settings.Size `yaml:"image_size_cap" default:"1TiB" min:"1"` // the largest size of an image
	// the most projects with which an image can be shared; -1: no limit
	ImageMemberQuota int `yaml:"image_member_quota" default:"128" min:"-1" rare:"true"`
	// the most custom properties of an image; -1: no limit
	ImagePropertyQuota int `yaml:"image_property_quota" default:"128" min:"-1" rare:"true"`
	ImageTagQuota      int `yaml:"image_tag_quota" default:"128" min:"-1" rare:"true"` // the most tags of an image; -1: no limit
	// the most locations of an image; -1: no limit
	ImageLocationQuota int           `yaml:"image_location_quota" default:"10" min:"-1" rare:"true"`
	UserStorageQuota   settings.Size `yaml:"user_storage_quota"`              // bytes that each project may store, such as 500GiB; 0: no limit. See docs/quotas.md
	UseKeystoneLimits  bool          `yaml:"use_keystone_limits" rare:"true"` // true: the limits of each project come from Keystone, and user_storage_quota has no effect
	// algorithm for os_hash_value of new images
	HashingAlgorithm string `yaml:"hashing_algorithm" default:"sha512" oneof:"sha256|sha512" rare:"true"`
	// true: an uploaded image is active before its checksum and os_hash_value are known. See
	// docs/configuration.md#faster-uploads-apihash_after_upload
	HashAfterUpload bool `yaml:"hash_after_upload"`
	// false: accept images whose content does not match disk_format. Unsafe content is always refused
	RequireImageFormatMatch bool `yaml:"require_image_format_match" default:"true" rare:"true"`
	// checks of the partition table that a disk may fail. With [mbr], the node accepts disks with an unusual table, which Nova
	// may refuse
	GPTSafetyChecksNonfatal []string `yaml:"gpt_safety_checks_nonfatal" oneof:"mbr|gptmbr" rare:"true"`
	// file with the schemas of image properties, like Glance's schema-image.json; "": the schemas that Glance ships
	ImageSchemaFile  string   `yaml:"image_schema_file" is:"file" rare:"true"`
	DiskFormats      []string `yaml:"disk_formats" default:"[ami, ari, aki, vhd, vhdx, vmdk, raw, qcow2, vdi, iso, ploop]" rare:"true"` // values that users may give as disk_format
	ContainerFormats []string `yaml:"container_formats" default:"[ami, ari, aki, bare, ovf, ova, docker, compressed]" rare:"true"`      // values that users may give as container_format
	// encrypts image locations in the database: 16, 24 or 32 bytes, the same as in Glance on this database
	MetadataEncryptionKey secret.Text `yaml:"metadata_encryption_key"`
	// running downloads of a deactivated image finish. There is no other value
	OnDeactivate string `yaml:"on_deactivate" default:"finish" oneof:"finish" rare:"true"`
	// true: the data of deleted images stays for scrub_time, and `glimpse image restore` brings them back
	DelayedDelete bool `yaml:"delayed_delete"`
	// how long delayed_delete keeps the data. Unlike in Glance, the number needs a unit
	ScrubTime time.Duration `yaml:"scrub_time" min:"0s" max:"8784h"`
	// while this file exists, /healthcheck and /readyz answer 503, so that load balancers send no requests
	DisableByFilePath string `yaml:"disable_by_file_path" is:"file" rare:"true"`
}

// Signatures configures the verification of signed images.
type Signatures struct {
	// folder with certificates named UUID.pem, UUID.crt or UUID.der; "": the node asks Barbican, with the user's token
	Certificates string `yaml:"certificates" is:"file" rare:"true"`
	// address of Barbican; "": the address in Keystone's catalog. The keys interface, region_name and cafile of auth.keystone
	// apply to Barbican too
	BarbicanEndpoint string `yaml:"barbican_endpoint" is:"url" rare:"true"`
}

// Import configures the import of images. Most options have the names of Glance.
type Import struct {
	plugins.Config        `yaml:",inline"`
	importing.TaskOptions `yaml:",inline"`
	// the import methods that users may choose; []: no import
	Methods []string `yaml:"methods" default:"[glance-direct, web-download, copy-image]" oneof:"glance-direct|web-download|copy-image|glance-download"`
	// a Glance on the same database forwards the import of an image that Glimpse has staged to this URL. It must reach a Glimpse
	// node and never a Glance; "": the address of the node that staged the image
	WorkerSelfReferenceURL string `yaml:"worker_self_reference_url" is:"url" rare:"true"`
	// addresses of the Glance nodes on the same database. Glimpse forwards requests for images that such a node has staged, with
	// the token of the user
	GlanceURLs  []string `yaml:"glance_urls" is:"url" rare:"true"`
	fetch.Rules `yaml:",inline"`
	// total time for which the server of an import may be silent or too slow
	DataTimeout time.Duration `yaml:"data_timeout" default:"10m" min:"1s" max:"24h" rare:"true"`
	// glance-download copies the properties whose names begin with one of these texts
	GlanceDownloadProperties []string `yaml:"glance_download_properties" default:"['hw_', 'trait:', os_distro, os_secure_boot, os_type]" rare:"true"`
}

// Notifications configures events for other services. Most options have their names in Glance and oslo.messaging.
type Notifications struct {
	notifications.RabbitMQConfig `yaml:",inline"`
	// events that the node does not send: types such as image.send, or groups such as image.member
	DisabledNotifications []string    `yaml:"disabled_notifications" rare:"true"`
	SSL                   bool        `yaml:"ssl"`                                 // true: TLS to RabbitMQ
	SSLCAFile             string      `yaml:"ssl_ca_file" is:"file"`               // PEM file with trusted CAs for RabbitMQ; "": those of the system
	SSLCertFile           string      `yaml:"ssl_cert_file" is:"file" rare:"true"` // PEM file with a client certificate for RabbitMQ
	SSLKeyFile            string      `yaml:"ssl_key_file" is:"file" rare:"true"`  // PEM file with the key of this client certificate
	WebhookURL            secret.Text `yaml:"webhook_url" is:"url"`                // this address receives each event as a CloudEvent. "": none
	WebhookToken          secret.Text `yaml:"webhook_token"`                       // the node sends it to the webhook in the header Authorization: Bearer
	// PEM file with trusted CAs for the webhook; "": those of the system
	WebhookCAFile string `yaml:"webhook_ca_file" is:"file" rare:"true"`
	// the most events that wait for RabbitMQ or for the webhook. If there are more, the oldest are dropped
	MaxQueued int         `yaml:"max_queued" default:"100000" min:"1" max:"1000000" rare:"true"`
	Audit     AuditEvents `yaml:"audit"` // two events in the format CADF for each request to the API, as keystonemiddleware's filter audit writes them
}

// AuditEvents configures an event for each request, with the options of keystonemiddleware's filter audit.
type AuditEvents struct {
	// noop: no audit events; messagingv2: to RabbitMQ and the webhook; log: to the log of this node
	Driver        string   `yaml:"driver" default:"noop" oneof:"noop|messagingv2|log"`
	IgnoreReqList []string `yaml:"ignore_req_list" rare:"true"` // HTTP methods without audit events, such as [GET, HEAD]
}

// Default returns the configuration without a file: SQLite, one file store and a cache below ./glimpse-data, on loopback.
func Default() (c Config) {
	settings.SetDefaults(&c)
	return c
}

// ImageLimits returns the limits for image records.
func (a API) ImageLimits() image.Limits {
	return image.Limits{
		Properties: a.ImagePropertyQuota, Tags: a.ImageTagQuota, Members: a.ImageMemberQuota,
		Locations: a.ImageLocationQuota, SizeCap: int64(a.ImageSizeCap),
		DiskFormats: a.DiskFormats, ContainerFormats: a.ContainerFormats,
	}
}

// MaxScrubTime is the limit of api.scrub_time.
const MaxScrubTime = 8784 * time.Hour
