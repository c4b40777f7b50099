package diagnosis

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"glimpse/cachestore/disk"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/reports/hostreport"
	"glimpse/proxy/services/auditing"
	"glimpse/registry"
	"glimpse/registry/base/advice"
	"glimpse/registry/base/dial"
	"glimpse/registry/periodic"
)

// Health is the result of the health checks of a node. Its problems contain no addresses.
type Health struct {
	OutOfService    string        // Glance's text for the reason; "": the node is in service
	Registry        string        // its name in sentences; "": the database
	RegistryOutage  time.Time     // its start; zero: the registry answers
	RefusesLogin    bool          // the cause of the outage
	RegistryFault   dial.Fault    // the cause of the outage
	NoQuorum        bool          // the cause of the outage
	ReadOnly        bool          // the database answers, and refuses writes
	Keystone        advice.Advice // see identity.KeystoneAuth.Ready
	KeystoneRefuses bool          // Keystone answers, and refuses the node
	KeystoneStarts  bool          // the first login has neither succeeded nor failed
	Stores          []origin.Verdict
}

// DisabledByFile is a value of Health.OutOfService.
const DisabledByFile = "DISABLED BY FILE"

// ReadOnlyDatabase is the problem of a node that can only read its database.
var ReadOnlyDatabase = Problem{
	Kind: DatabaseRefuses, Subject: "read_only", Cause: "the database server is read-only, so no image can be created, changed or deleted",
	Remedy: "let registry.url lead to the primary server, or turn off read_only there",
}

func (h Health) outageProblem() Problem {
	//mutate:false cmd/glimpse/node.TestReloadAppliesNewLoginOfDatabase
	if h.RefusesLogin {
		return Problem{
			Kind: RegistryUnavailable, Subject: "login",
			Cause: "login refused by the database since " + h.RegistryOutage.UTC().Format(time.RFC3339) +
				"; known images are served for registry.outage_grace",
			Remedy: "correct the user and the password in registry.url, or repair the account in the database; " +
				"then reload the node",
		}
	}
	cause, remedy := cmp.Or(h.Registry, "the database")+" has not answered since "+h.RegistryOutage.UTC().Format(time.RFC3339), "restore it or the network to it"
	if h.NoQuorum {
		cause += ", because its server has no quorum in its group or lags behind the other servers"
		remedy = "restore the other database servers or the network between them"
	}
	cause, remedy = h.RegistryFault.Refine(cause, remedy+", and don't restart the nodes")
	return Problem{Kind: RegistryUnavailable, Cause: cause + "; known images are served for registry.outage_grace", Remedy: remedy}
}

// Problems returns the reasons of /readyz. The first one is the reason if the node serves no requests.
func (h Health) Problems() (all []Problem) {
	if h.OutOfService != "" {
		return []Problem{{Kind: OutOfService, Cause: strings.ToLower(h.OutOfService)}}
	}
	if !h.RegistryOutage.IsZero() {
		all = append(all, h.outageProblem())
	}
	if h.Keystone.Cause != "" {
		p := KeystoneUnavailable.problems(h.Keystone)[0]
		if h.KeystoneRefuses {
			p.Subject = "auth.keystone"
		}
		if h.KeystoneStarts {
			p.Level = Attention
		}
		all = append(all, p)
	}
	if h.ReadOnly && h.RegistryOutage.IsZero() {
		all = append(all, ReadOnlyDatabase)
	}
	for _, v := range h.Stores {
		if v.HasNoFolder {
			all = append(all, folderProblem(v))
		}
	}
	return all
}

// State is the condition of one node, as its components report it.
type State struct {
	Health
	Dependencies
	// The database of a node in front of another Image service is a file of the node, and not its registry.
	DatabaseDown  bool
	DatabaseSince time.Time // of the last change of DatabaseDown or ReadOnly

	DiskFull          bool       // other files leave the cache little space
	CacheTooSmall     bool       // the stores send much evicted data again
	OftenForwarded    []string   // see history.Log.OftenForwarded
	DiskFault         disk.Fault // of the cache
	DataFault         disk.Fault // of data_dir
	ConflictingStores []string   // ids of the stores with a zone that other nodes describe differently
	LacksFiles        bool       // the limit of open files stops new clients
	TransfersFail     bool       // see history.Log.Failing
	PolicyFault       string     // see policyfiles.Rules.Fault
	ReloadError       string     // of the last reload
	Secrets           []Problem  // see SecretProblem
	RecordsTimeOut    bool       // see history.Log.RecordsTimeOut
	DamagedImages     []auditing.Damage
	DeletionPause     error // a registry.PauseError; nil: the node may delete
	OnlyCopies        []advice.Advice
	DirectDownloads   []advice.Advice
	Undecryptable     string // the id of an image whose location stops all deletions
	Crashes           []time.Time
	Certificates      []Expiry
	Services          []periodic.Status
	Compared          []Problem // see Comparison.Problems
	OtherKeys         []Problem // see OtherKeys
	Endpoints         []Problem // see Endpoint.Problems
	Trends            []Problem // see TrendWatch
	AsideFor          string    // see Aside.Judge
	LateEvents        []string  // the names of their targets
	Hosts             []hostreport.Host
}

// The log and glimpse doctor share these texts. They have no numbers, so that the status shows them once for all nodes.
const (
	diskFullCause   = "other files leave the disk cache less than half of its size"
	diskFullRemedy  = "free space in the file system of cache.disk.path, or set a smaller cache.disk.size"
	DiskFullText    = diskFullCause + ": " + diskFullRemedy
	openFilesCause  = "too many open files make new connections of clients wait"
	OpenFilesRemedy = "raise the limit (LimitNOFILE in systemd) well above three times limits.max_connections"
	OpenFilesText   = openFilesCause + ": " + OpenFilesRemedy
)

// Problems returns all problems of the node. The first one is the reason if the node serves no requests.
// Each problem has its level, so that other nodes need not know its kind.
func (s State) Problems() []Problem {
	all := append(s.Health.Problems(), s.Dependencies.problems()...)
	if s.OutOfService == DisabledByFile {
		all[0].Remedy = "remove the file that api.disable_by_file_path names"
	}
	all = slices.Concat(all, s.diskProblems(), s.storeProblems())
	all = slices.Concat(all, s.pauseProblems(), OnlyCopyAbsent.problems(s.OnlyCopies...))
	if s.RecordsTimeOut && s.Registry == "" && !s.DatabaseDown && !s.ExplainsFailures() {
		all = append(all, Problem{
			Kind: SlowAnswers, Subject: "records", Level: Failing,
			Cause:  "the database answers, but does not send the records of images in time",
			Remedy: "check its load, and whether another program has locked the tables",
		})
	}
	if s.LacksFiles {
		all = append(all, Problem{Kind: OpenFiles, Cause: openFilesCause, Remedy: OpenFilesRemedy})
	}
	if s.PolicyFault != "" {
		all = append(all, Problem{
			Kind: PolicyOutdated, Cause: "a policy file is missing or invalid (" + s.PolicyFault + "), so the previous rules stay in force and reloads fail",
			Remedy: "restore or correct the file. To drop its rules, leave an empty file",
		})
	}
	all = append(all, s.Secrets...)
	if s.ReloadError != "" {
		all = append(all, Problem{
			Kind: ReloadFailed, Cause: strings.Join(strings.Fields(s.ReloadError), " "),
			Remedy: "correct the error, and reload the node. Until then, don't restart the node, and keep old accounts",
		})
	}
	if s.TransfersFail && !s.ExplainsFailures() {
		all = append(all, Problem{
			Kind: TransfersFail, Cause: "downloads, uploads or copies keep failing", Remedy: "glimpse transfers --outcome failed shows the causes",
		})
	}
	if id := s.Undecryptable; id != "" {
		all = append(all, Problem{
			Kind: DeletionPaused, Subject: id,
			Cause:  "no stored data is deleted, because the node can't decrypt a location of the image " + id,
			Remedy: "set api.metadata_encryption_key to the key of this location, or delete this image",
		})
	}
	all = slices.Concat(all, s.Endpoints, s.OtherKeys, WaitingGuests(s.Hosts))
	all = slices.Concat(all, s.serviceProblems(), s.Compared, CrashProblems(s.Crashes), ExpiryProblems(s.Certificates),
		DirectDownloadsFail.problems(s.DirectDownloads...))
	if s.AsideFor != "" {
		all = append(all, Problem{
			Kind: SteppedAside, Cause: "the node has stepped aside, because it can't use " + s.AsideFor,
			Remedy: "repair that, and the node returns to the load balancers that check /healthcheck?cluster",
		})
	}
	// The error of a service says more than its effects.
	effects := slices.Clone(s.Trends)
	for _, target := range s.LateEvents {
		effects = append(effects, Problem{
			Kind: ServiceFails, Subject: target, Cause: "events wait more than a minute for " + target,
			Remedy: "check the load of this receiver",
		})
	}
	all = append(all, slices.DeleteFunc(effects, func(e Problem) bool {
		return slices.ContainsFunc(all, func(p Problem) bool { return p.Kind == e.Kind })
	})...)
	for i, p := range all {
		all[i].Level = p.Level.Or(p.Kind)
	}
	return all
}

// ExplainsFailures reports whether the node has a problem that makes transfers fail.
func (s State) ExplainsFailures() bool {
	all := slices.Concat(s.Health.Problems(), s.Dependencies.problems(), s.storeProblems())
	return len(s.OnlyCopies) > 0 || slices.ContainsFunc(all, func(p Problem) bool { return p.Kind.FailsUsers() })
}

func (s State) storeProblems() (all []Problem) {
	for _, v := range s.Stores {
		all = append(all, s.verdictProblems(v)...)
	}
	for _, id := range s.ConflictingStores {
		all = append(all, Problem{
			Kind: StoreDiffers, Subject: id, Cause: "the nodes disagree about the zone, type or place of the store " + id,
			Remedy: "make stores." + id + " the same on all nodes, or give different stores different ids",
		})
	}
	return append(all, damageProblems(s.DamagedImages)...)
}

func (s State) pauseProblems() []Problem {
	switch err, isPaused := errors.AsType[*registry.PauseError](s.DeletionPause); {
	case !isPaused, s.ReadOnly && errors.Is(err, registry.ErrCopiedDatabase): // no owner can admit a new node there
		return nil
	case errors.Is(err, registry.ErrTrial):
		return Trial.problems(err.Advice)
	case !errors.Is(err, registry.ErrOtherDatabase):
		return DeletionPaused.problems(err.Advice)
	case slices.ContainsFunc(s.Compared, func(p Problem) bool { return p.Kind == OtherDatabase }):
		return nil
	}
	return []Problem{{
		Kind: OtherDatabase, Cause: "the node uses another database than other nodes, and deletes no stored data", Remedy: databaseRemedy,
	}}
}
