package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/diagnosis"
	"glimpse/cmd/glimpse/doctor"
	"glimpse/proxy/identity"
	"glimpse/proxy/notifications"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"

	"github.com/prometheus/client_golang/prometheus"
)

// newCheckNode returns a node that only opens parts for a check.
func newCheckNode(c config.Config, log *slog.Logger) *Node {
	settings := clusterSettings{geometry: chunk.DefaultGeometry}
	return &Node{config: c, log: log, id: "check", metrics: newMetrics(prometheus.NewRegistry()), settings: settings}
}

// ExamineAlone runs the checks of glimpse doctor that need no running node.
func ExamineAlone(ctx context.Context, c config.Config) (all doctor.Report) {
	checks := append(commonChecks(c, func(identity.Identity) {}), startCheck(func(ctx context.Context, r *doctor.Report) error {
		findStartErrors(r, errors.Join(checkStart(ctx, c), checkFolders(c), checkListeners(ctx, c)))
		for _, e := range diagnosis.DueExpiries(diagnosis.ReadExpiries(c)) {
			p, _ := e.Problem()
			r.Add(p)
		}
		return nil
	}))
	if c.Registry.Upstream == "" {
		checks = append(checks, databaseCheck(func(ctx context.Context, r *doctor.Report) error { return checkDatabaseAlone(ctx, c, r) }))
	}
	for _, id := range slices.Sorted(maps.Keys(c.Stores)) {
		checks = append(checks, storeCheck(id, func(ctx context.Context, r *doctor.Report) error { return checkStoreAlone(ctx, c, id, r) }))
	}
	all.Merge(doctor.Run(ctx, doctor.CheckTime, checks...), nodeName(c))
	if c.IsClustered() {
		all.Skip("the other nodes, which only a running node of this version can ask")
	}
	return all
}

// commonChecks open all that they need by themselves. So they also notice a password that has changed since the node has logged in.
func commonChecks(c config.Config, onLogin func(identity.Identity)) []doctor.Check {
	checks := []doctor.Check{{
		Name: "the policy and other settings", Kind: doctor.SettingDoubtful, Remedy: "check the file system with these files",
		Run: func(ctx context.Context, r *doctor.Report) error { findDoubtfulSettings(ctx, c, r); return nil },
	}}
	if c.Auth.Mode == "keystone" {
		checks = append(checks, doctor.Check{
			Name: "Keystone", Kind: diagnosis.KeystoneUnavailable, Remedy: "correct auth.keystone, or repair Keystone and the network to it",
			Run: func(ctx context.Context, r *doctor.Report) error { return examineKeystone(ctx, c, r, onLogin) },
		})
	}
	if c.Registry.Upstream != "" {
		checks = append(checks, doctor.Check{
			Name: "the Image service in registry.url", Kind: diagnosis.RegistryUnavailable,
			Remedy: "correct registry.url and registry.ca_file, or repair that service and the network to it",
			Run: func(ctx context.Context, _ *doctor.Report) error {
				return checkServices(ctx, c, slog.New(slog.DiscardHandler), new(ServiceTests))
			},
		})
	}
	if c.Notifications.TransportURL != "" || c.Notifications.WebhookURL != "" {
		checks = append(checks, doctor.Check{
			Name: "RabbitMQ", Kind: doctor.NotificationsFail,
			Remedy: "correct notifications.transport_url, or repair RabbitMQ and the network to it",
			Run:    func(ctx context.Context, r *doctor.Report) error { return examineTargets(ctx, c, r) },
		})
	}
	return checks
}

func startCheck(run func(context.Context, *doctor.Report) error) doctor.Check {
	return doctor.Check{
		Name: "the configuration and its files", Kind: doctor.StartFails, Run: run,
		Remedy: "check the file systems with data_dir, the cache and the files of the configuration",
	}
}

func databaseCheck(run func(context.Context, *doctor.Report) error) doctor.Check {
	return doctor.Check{
		Name: "the database", Kind: diagnosis.RegistryUnavailable, Run: run,
		Remedy: "correct registry.url, or repair the database and the network to it",
	}
}

func checkStart(ctx context.Context, c config.Config) error {
	return errors.Join(c.CheckNames(), checkMachine(ctx, c), checkGossipAddress(ctx, c, slog.New(slog.DiscardHandler)))
}

// findStartErrors adds a finding for each line of a joined error.
func findStartErrors(r *doctor.Report, err error) {
	if err == nil {
		return
	}
	for line := range strings.Lines(err.Error()) {
		r.Find(doctor.StartFails, "", "the configuration has an error ("+strings.TrimSpace(line)+")",
			"correct it before the next start; glimpse serve --check tests it again")
	}
}

// checkNextStart reads the configuration as a reload would.
func (e examiner) checkNextStart() doctor.Check {
	return startCheck(func(ctx context.Context, r *doctor.Report) (err error) {
		latest := *e.latestConfig.Load()
		next := latest
		if e.reloader.Load != nil && latest.File != config.StandardInput {
			if next, err = e.reloader.Load(); err != nil {
				findStartErrors(r, err)
				return nil
			}
		}
		findStartErrors(r, checkStart(ctx, next))
		if e.cluster != nil {
			weights := weightCheck{numbered: latest.Node.Weight.IsNumber(), log: r.FindingsLog(doctor.SettingDoubtful)}
			weights.check(e.id, e.cluster.members.Placement())
		}
		if keys, reloadIsEnough := e.config.Pending(latest, next); len(keys) > 0 {
			remedy := map[bool]string{true: "reload the node (systemctl reload glimpse)", false: "restart the node"}[reloadIsEnough]
			cause := "the configuration file has changes that are not in effect (" + strings.Join(keys, ", ") + ")"
			r.Find(doctor.SettingsPending, "", cause, remedy)
		}
		return nil
	})
}

// lowFileLimit is the highest limit of open files that old systems set by default.
const lowFileLimit = 4096

// findDoubtfulSettings sorts the warnings of Check into mistakes and choices.
func findDoubtfulSettings(ctx context.Context, c config.Config, r *doctor.Report) {
	mistakes := r.FindingsLog(doctor.SettingDoubtful)
	_, _ = openPolicy(c, mistakes) // checkMachine returns the errors
	warnOfZonedStores(ctx, c, mistakes)
	for _, text := range c.Warnings {
		r.Add(diagnosis.FromSentence(doctor.SettingDoubtful, text))
	}
	warnOfMemoryLimit(ctx, c, mistakes)
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) == nil && files.Cur <= lowFileLimit && int(files.Cur) < c.Limits.MaxConnections {
		r.Find(doctor.SettingDoubtful, "limits.max_connections", fmt.Sprintf("the node may open only %d files", files.Cur),
			"raise the limit (LimitNOFILE in systemd) above limits.max_connections")
	}
	if why := directObstacle(c); why != "" {
		r.Find(diagnosis.DirectDownloadsFail, "api.direct_downloads", "api.direct_downloads has no effect, because "+why,
			"correct that, or remove api.direct_downloads")
	}
	if c.Node.Role != "client" {
		warnOfUnsharedStores(ctx, c, r.NotesLog())
	}
	warnOfOpenRules(ctx, c, r.NotesLog())
	if c.Auth.Mode == "none" && c.Auth.Force && c.Registry.Upstream == "" {
		r.Note("with auth.mode none and auth.force, everybody who reaches the node is an admin")
	}
	if c.Trial {
		r.Note("this is a trial, which removes no stored data")
	}
	if c.Tracing.Endpoint != "" {
		r.Skip("the receiver of traces")
	}
}

// examineKeystone also looks at the roles, because every user may validate their own token.
func examineKeystone(ctx context.Context, c config.Config, r *doctor.Report, onLogin func(identity.Identity)) error {
	auth, err := openAuth(ctx, c, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer auth.Close()
	k := auth.(*identity.KeystoneAuth)
	if own := c.Auth.Keystone; c.Registry.Upstream != "" && own.Password == "" && own.ApplicationCredentialID == "" {
		return k.CheckConnection(ctx)
	}
	if err := k.CheckLogin(ctx); err != nil {
		return err
	}
	user, err := k.ServiceUser(ctx)
	if err != nil {
		return err
	}
	onLogin(user)
	if !slices.Contains(user.Roles, "service") && !slices.Contains(user.Roles, "admin") {
		r.Find(diagnosis.KeystoneUnavailable, "",
			"the service user has neither the role service nor admin, so Keystone does not let it validate tokens",
			"give the user in auth.keystone the role service in its project")
	}
	if limitsErr := checkKeystoneLimits(ctx, c); limitsErr != nil {
		r.Find(diagnosis.KeystoneUnavailable, "api.use_keystone_limits", fmt.Sprintf("the node can't read Keystone's limits (%v)", limitsErr),
			"give the service user the role reader on the system, and check auth.keystone.region_name and limit_endpoint_id")
	}
	return nil
}

func examineTargets(ctx context.Context, c config.Config, r *doctor.Report) error {
	targets, err := openTargets(c.Notifications)
	for _, t := range targets {
		if broker, ok := t.(*notifications.RabbitMQ); ok {
			err = broker.CheckConnection(ctx)
		} else {
			r.Skip("the webhook, because it would receive an event")
		}
		t.Close()
	}
	return err
}

func checkDatabaseAlone(ctx context.Context, c config.Config, r *doctor.Report) (err error) {
	n := newCheckNode(c, slog.New(slog.DiscardHandler))
	defer func() { err = errors.Join(err, n.close(ctx)) }()
	var tests ServiceTests
	if err := checkDatabase(ctx, n, &tests); err != nil || n.db == nil {
		tests.addTo(r)
		return err
	}
	sent := time.Now()
	now, err := n.db.Now(ctx)
	if err != nil {
		return err
	}
	r.Merge(doctor.Report{Findings: diagnosis.CheckDatabaseClock(nodeName(c), now, sent, time.Now())})
	return checkLocations(ctx, c, n.db, r)
}

// addTo adds the tests that have not failed.
func (t *ServiceTests) addTo(r *doctor.Report) {
	for _, test := range *t {
		switch test.Result {
		case "tested":
			r.Pass(test.Text)
		case "not tested":
			r.Skip(test.Text)
		}
	}
}

// checkRecords also finds a node that has forgotten its cluster. Members compare the table of nodes with the gossip themselves.
func (e examiner) checkRecords(ctx context.Context, r *doctor.Report) error {
	rows, err := e.db.LiveNodes(ctx)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(rows, func(row registry.NodeRow) bool { return row.ID != e.id }); i >= 0 && e.cluster == nil {
		r.Find(doctor.NotInCluster, "", "the node is in no cluster, but uses the database of the cluster with the node "+rows[i].Name,
			"set cluster.label and the other keys of cluster as on that node")
	}
	return checkLocations(ctx, e.config, e.db, r)
}

// searchTime limits the search in the locations of all images, which can be slow in a sound database.
const searchTime = 8 * time.Second

// checkLocations finds images whose data this node can't find.
func checkLocations(ctx context.Context, c config.Config, db *sqlstore.DB, r *doctor.Report) error {
	urls, err := db.LocationURLs(ctx, []string{""}, "", sampledFiles)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(urls, func(url image.Secret) bool { return url != "" && !strings.Contains(url.Reveal(), ":") }) {
		r.Find(doctor.SettingDoubtful, "api.metadata_encryption_key", "the node can't decrypt the locations of some of the newest images",
			"set api.metadata_encryption_key to the key with which Glance or the other nodes have written them")
	}
	if c.API.SingleStore || c.Node.Role == "client" || c.Cluster.Edge { // such nodes read through others
		return nil
	}
	search, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	missing, err := findMissingStores(search, c, db)
	if err != nil {
		r.Skip(fmt.Sprintf("whether the configuration has the stores of all images (%v)", err))
		return nil
	}
	for _, id := range missing {
		r.Find(doctor.StoreMissing, id, "images use the store "+id+", which the configuration lacks",
			"add the store with this id, as the other nodes or Glance have it")
	}
	return nil
}
