package diagnosis

import "slices"

// Kind is the type of a problem. Scripts and alerts rely on the values, so they never change.
type Kind string

// Problems that a node finds alone.
const (
	OutOfService        Kind = "out_of_service"
	RegistryUnavailable Kind = "registry_unavailable"
	DatabaseRefuses     Kind = "database_refuses" // Subject: what the server refuses
	RecordsGone         Kind = "records_gone"
	KeystoneUnavailable Kind = "keystone_unavailable"
	EndpointFails       Kind = "endpoint_fails"    // Subject: the URL
	StoreUnavailable    Kind = "store_unavailable" // Subject: the id of the store
	StoreFull           Kind = "store_full"        // Subject: the id of the store
	StoreNearlyFull     Kind = "store_nearly_full" // Subject: the id of the store
	StoreReadOnly       Kind = "store_read_only"   // Subject: the id of the store
	CacheDiskFull       Kind = "cache_disk_full"
	CacheDiskFails      Kind = "cache_disk_fails"
	CacheTooSmall       Kind = "cache_too_small"
	ImageNotCached      Kind = "image_not_cached" // Subject: the id of the image
	DataFolderFails     Kind = "data_folder_fails"
	ImagesDamaged       Kind = "images_damaged"
	ImageUnreadable     Kind = "image_unreadable" // Subject: the id of the image
	OnlyCopyAbsent      Kind = "only_copy_absent"
	DeletionPaused      Kind = "deletion_paused"
	Trial               Kind = "trial"               // the node deletes nothing, as its operator wants
	CertificateExpires  Kind = "certificate_expires" // Subject: the key of the file
	DirectDownloadsFail Kind = "direct_downloads_fail"
	ServiceFails        Kind = "service_fails"
	NodeCrashes         Kind = "node_crashes"
	SlowAnswers         Kind = "slow_answers" // Subject: the key that names the server
	PeersFail           Kind = "peers_fail"
	OpenFiles           Kind = "open_files"
	LookupsFail         Kind = "lookups_fail"
	PolicyOutdated      Kind = "policy_outdated"
	ReloadFailed        Kind = "reload_failed"
	SecretWaits         Kind = "secret_waits" // Subject: the section of the configuration
	TransfersFail       Kind = "transfers_fail"
	SteppedAside        Kind = "stepped_aside"
	RequestsFail        Kind = "requests_fail" // Subject: the route
	SlowDownloads       Kind = "slow_downloads"
	CorruptData         Kind = "corrupt_data" // Subject: the source
	GuestsWait          Kind = "guests_wait"
	EventsDropped       Kind = "events_dropped" // Subject: the target
)

// Problems that nodes find by a comparison with others.
const (
	SettingDiffers  Kind = "setting_differs" // Subject: the key
	StoreDiffers    Kind = "store_differs"   // Subject: the id of the store
	OtherDatabase   Kind = "other_database"
	FolderNotShared Kind = "folder_not_shared" // Subject: the id of the store
	PathBlocked     Kind = "path_blocked"      // Subject: the name of the node that is not reached
	NotInGossip     Kind = "not_in_gossip"     // Subject: the name of the node
	HeartbeatFails  Kind = "heartbeat_fails"
	SameID          Kind = "same_id" // Subject: the id
	NodeClock       Kind = "node_clock"
	DatabaseClock   Kind = "database_clock"
)

// Problems of nodes that don't describe themselves.
const (
	NodeMissed Kind = "node_missed"
	NodeSilent Kind = "node_silent"
	Untyped    Kind = "untyped" // stands for each kind that only a later version knows
)

// Entry describes a kind. The verdict of the status, its colour, the metrics and the alerts all follow from it.
type Entry struct {
	Kind Kind
	// Level is the usual level. A part that knows the effect on users better sets Problem.Level.
	Level Level
	// Headline is for the first line of the status. It begins with Nodes, or continues "All 3 nodes work, but".
	Headline string
	// Alert is the name of a rule in cmd/packages/monitoring, and of its section in docs/runbook.md.
	Alert string
	Scope Scope
}

// Nodes stands in a headline for a text such as "2 of 3 nodes".
const Nodes = "NODES"

// Scope says who reports a kind, and how a List joins the reports.
type Scope int

// The values of Scope.
const (
	PerText    Scope = iota // each node reports the kind, and equal texts are one problem
	PerSubject              // the same, but the texts of one problem can differ, such as in the start of an outage
	InStatus                // the status finds the kind, so glimpse_problems has no series for it
)

// Table has an entry for each kind of the status. Of two problems with one level, the earlier kind gives the headline.
var Table = []Entry{
	{RegistryUnavailable, Failing, "NODES can't change images", "GlimpseDatabaseUnavailable", PerSubject},
	{RecordsGone, Failing, "NODES can't find the images, because their records are gone", "GlimpseUsersFail", PerText},
	{DatabaseRefuses, Failing, "NODES can't change images", "GlimpseDatabaseRefuses", PerText},
	{KeystoneUnavailable, Failing, "NODES can't check new tokens", "GlimpseKeystoneUnavailable", PerSubject},
	{EndpointFails, Failing, "NODES can't reach the endpoint of the users", "GlimpseUnreachable", PerSubject},
	{StoreUnavailable, Failing, "NODES can't use a store", "GlimpseStoreUnavailable", PerText},
	{StoreFull, Failing, "NODES can't write to a store", "GlimpseStoreFullOrReadOnly", PerText},
	{StoreReadOnly, Failing, "NODES can't write to a store", "GlimpseStoreFullOrReadOnly", PerText},
	{OnlyCopyAbsent, Failing, "NODES can't read some images", "GlimpseUsersFail", PerText},
	{OtherDatabase, Failing, "NODES can't see the changes of the others", "GlimpseNodesDisagree", PerSubject},
	{TransfersFail, Failing, "NODES can't complete some transfers", "GlimpseTransfersFail", PerText},

	// The summary counts the nodes that don't work, so these kinds need no headline.
	{NodeMissed, Attention, "", "GlimpseNodeDown", InStatus},
	{NodeSilent, Attention, "", "GlimpseNodeDown", InStatus},

	// The nodes have only the word of a hypervisor, and the cause can be on that host. So no node counts as failing.
	{GuestsWait, Attention, "guests wait for their disks", "GlimpseGuestsWait", PerSubject},

	// If one of these problems makes downloads or uploads fail, TransfersFail raises the level.
	{OutOfService, Attention, "a node is out of service", "GlimpseNeedsAttention", PerText},
	{SteppedAside, Attention, "a node has stepped aside", "GlimpseNodeSteppedAside", PerText},
	{NodeCrashes, Attention, "crashes repeat", "GlimpseNodeCrashes", PerText},
	{ImagesDamaged, Attention, "image data is damaged", "GlimpseImagesDamaged", PerText},
	{ImageUnreadable, Attention, "an image can't be read", "GlimpseImageUnreadable", PerText},
	{SlowAnswers, Attention, "requests wait for the database or Keystone", "GlimpseNeedsAttention", PerText},
	{LookupsFail, Attention, "DNS lookups fail", "GlimpseNeedsAttention", PerSubject},
	{OpenFiles, Attention, "new connections wait", "GlimpseNeedsAttention", PerText},
	{ReloadFailed, Attention, "a new configuration was refused", "GlimpseNeedsAttention", PerText},
	{SecretWaits, Attention, "new credentials don't work yet", "GlimpseNeedsAttention", PerText},
	{SameID, Attention, "two machines have one id", "GlimpseNodesDisagree", PerSubject},
	{FolderNotShared, Attention, "a folder is not shared", "GlimpseNodesDisagree", PerSubject},
	{StoreDiffers, Attention, "their stores differ", "GlimpseNodesDisagree", PerSubject},
	{SettingDiffers, Attention, "their settings differ", "GlimpseNodesDisagree", PerSubject},
	{NotInGossip, Attention, "another node has not joined", "GlimpseNodesDisagree", PerSubject},
	{HeartbeatFails, Attention, "a heartbeat fails", "GlimpseNodesDisagree", PerSubject},
	{PathBlocked, Attention, "requests between nodes fail", "GlimpseNodesDisagree", PerSubject},
	{PeersFail, Attention, "requests between nodes fail", "GlimpsePeersUnreachable", PerText},
	{NodeClock, Attention, "a clock is wrong", "GlimpseNodesDisagree", PerSubject},
	{DatabaseClock, Attention, "a clock is wrong", "GlimpseNodesDisagree", PerSubject},
	{DataFolderFails, Attention, "a disk fails", "GlimpseCacheDiskFailing", PerText},
	{CacheDiskFails, Attention, "a disk fails", "GlimpseCacheDiskFailing", PerText},
	{CacheDiskFull, Attention, "a cache disk is full", "GlimpseCacheDiskFailing", PerText},
	{CacheTooSmall, Attention, "a cache is too small", "GlimpseCacheTooSmall", PerText},
	{ImageNotCached, Attention, "an image does not fit into the cache", "GlimpseNeedsAttention", PerText},
	{StoreNearlyFull, Attention, "a store is nearly full", "GlimpseStoreNearlyFull", PerText},
	{DirectDownloadsFail, Attention, "some downloads can't be direct", "GlimpseNeedsAttention", PerText},
	{CertificateExpires, Attention, "a certificate must be renewed", "GlimpseCertificateExpires", PerText},
	{PolicyOutdated, Attention, "a policy file is missing or invalid", "GlimpseNeedsAttention", PerText},
	{DeletionPaused, Attention, "deleted images keep their space", "GlimpseNeedsAttention", PerText},
	{ServiceFails, Attention, "a periodic service fails", "GlimpseServiceFailing", PerText},
	{RequestsFail, Attention, "requests have failed", "GlimpseErrors", PerText},
	{SlowDownloads, Attention, "downloads begin late", "GlimpseSlowDownloads", PerText},
	{CorruptData, Attention, "corrupt data was read", "GlimpseCorruptData", PerText},
	{EventsDropped, Attention, "events were lost", "GlimpseEventsDropped", PerText},
	{Untyped, Attention, "there is a problem", "", InStatus},

	{Trial, OK, "", "", PerText},
}

// Entry returns the entry of the kind. A kind of a later version has the entry of Untyped.
func (k Kind) Entry() Entry {
	if i := slices.IndexFunc(Table, func(e Entry) bool { return e.Kind == k }); i >= 0 {
		return Table[i]
	}
	return Untyped.Entry()
}

// FailsUsers reports whether problems of this kind usually make requests fail.
func (k Kind) FailsUsers() bool { return k.Entry().Level == Failing }
