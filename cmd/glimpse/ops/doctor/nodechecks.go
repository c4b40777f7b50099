package doctor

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

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/reports/notifications"
	"glimpse/proxy/sending/delivery"
	"glimpse/proxy/services/consistency"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/sqlstore"
)

// ExamineAlone runs the checks of glimpse doctor that need no running node.
func (p Parts) ExamineAlone(ctx context.Context, c config.Config, name string) (all Report) {
	checks := append(p.commonChecks(c, func(identity.Identity) {}), startCheck(func(ctx context.Context, r *Report) error {
		findStartErrors(r, errors.Join(p.checkStart(ctx, c), checkFolders(c), p.checkListeners(ctx, c)))
		for _, e := range diagnosis.DueExpiries(diagnosis.ReadExpiries(c)) {
			expiry, _ := e.Problem()
			r.Add(expiry)
		}
		return nil
	}))
	if c.Registry.Upstream == "" {
		checks = append(checks, databaseCheck(func(ctx context.Context, r *Report) error { return p.checkDatabaseAlone(ctx, c, name, r) }))
	}
	for _, id := range slices.Sorted(maps.Keys(c.Stores)) {
		checks = append(checks, storeCheck(id, func(ctx context.Context, r *Report) error { return p.checkStoreAlone(ctx, c, id, r) }))
	}
	all.Merge(Run(ctx, CheckTime, checks...), name)
	if c.IsClustered() {
		all.Skip("the other nodes, which only a running node of this version can ask")
	}
	return all
}

// commonChecks open all that they need by themselves. So they also notice a password that has changed since the node has logged in.
func (p Parts) commonChecks(c config.Config, onLogin func(identity.Identity)) []Check {
	checks := []Check{{
		Name: "the policy and other settings", Kind: SettingDoubtful, Remedy: "check the file system with these files",
		Run: func(ctx context.Context, r *Report) error { p.findDoubtfulSettings(ctx, c, r); return nil },
	}}
	if c.Auth.Mode == "keystone" {
		checks = append(checks, Check{
			Name: "Keystone", Kind: diagnosis.KeystoneUnavailable, Remedy: "correct auth.keystone, or repair Keystone and the network to it",
			Run: func(ctx context.Context, r *Report) error { return p.examineKeystone(ctx, c, r, onLogin) },
		})
	}
	if c.Registry.Upstream != "" {
		checks = append(checks, Check{
			Name: "the Image service in registry.url", Kind: diagnosis.RegistryUnavailable,
			Remedy: "correct registry.url and registry.ca_file, or repair that service and the network to it",
			Run: func(ctx context.Context, _ *Report) error {
				return p.CheckUpstream(ctx, c, slog.New(slog.DiscardHandler))
			},
		})
	}
	if c.Notifications.TransportURL != "" || c.Notifications.WebhookURL != "" {
		checks = append(checks, Check{
			Name: "RabbitMQ", Kind: NotificationsFail,
			Remedy: "correct notifications.transport_url, or repair RabbitMQ and the network to it",
			Run:    func(ctx context.Context, r *Report) error { return p.examineTargets(ctx, c, r) },
		})
	}
	return checks
}

func startCheck(run func(context.Context, *Report) error) Check {
	return Check{
		Name: "the configuration and its files", Kind: StartFails, Run: run,
		Remedy: "check the file systems with data_dir, the cache and the files of the configuration",
	}
}

func databaseCheck(run func(context.Context, *Report) error) Check {
	return Check{
		Name: "the database", Kind: diagnosis.RegistryUnavailable, Run: run,
		Remedy: "correct registry.url, or repair the database and the network to it",
	}
}

func (p Parts) checkStart(ctx context.Context, c config.Config) error {
	return errors.Join(c.CheckNames(), p.CheckMachine(ctx, c), checkGossipAddress(ctx, c, slog.New(slog.DiscardHandler)))
}

// findStartErrors adds a finding for each line of a joined error.
func findStartErrors(r *Report, err error) {
	if err == nil {
		return
	}
	for line := range strings.Lines(err.Error()) {
		remedy := "correct it before the next start; glimpse serve --check tests it again"
		if strings.HasPrefix(line, "stores.") && strings.Contains(line, syscall.EACCES.Error()) {
			remedy = "if the path is on a share, mount the share; else " + remedy
		}
		if strings.Contains(line, syscall.EROFS.Error()) {
			remedy = remedyFor(err, remedy)
		}
		r.Find(StartFails, "", "the configuration has an error ("+strings.TrimSpace(line)+")", remedy)
	}
}

// checkNextStart reads the configuration as a reload would.
func (n Node) checkNextStart() Check {
	return startCheck(func(ctx context.Context, r *Report) (err error) {
		next := n.Latest
		if n.Load != nil && next.File != config.StandardInput {
			if next, err = n.Load(); err != nil {
				findStartErrors(r, err)
				return nil
			}
		}
		findStartErrors(r, n.checkStart(ctx, next))
		n.CheckWeight(r.FindingsLog(SettingDoubtful))
		own, system := n.StartFiles.Changed()
		for _, file := range own {
			r.Find(SettingsPending, file, "the changed certificates in "+file+" are not in effect", "restart the node")
		}
		for _, file := range system {
			r.Note("the changed CAs of the system in " + file + " take effect after a restart")
		}
		if keys, reloadIsEnough := n.Config.Pending(n.Latest, next); len(keys) > 0 && !n.ReloadFailed {
			remedy := map[bool]string{true: "reload the node (systemctl reload glimpse)", false: "restart the node"}[reloadIsEnough]
			cause := "the configuration file has changes that are not in effect (" + strings.Join(keys, ", ") + ")"
			r.Find(SettingsPending, "", cause, remedy)
		}
		return nil
	})
}

// lowFileLimit is the highest limit of open files that old systems set by default.
const lowFileLimit = 4096

// judgeFileLimit names a limit of open files that allows fewer clients than the configuration.
func judgeFileLimit(files, clients, maxConnections int, r *Report) {
	if clients >= maxConnections {
		return
	}
	r.Note(fmt.Sprintf("the limit of %d open files caps limits.max_connections at %d", files, clients))
	if files <= lowFileLimit {
		cause := fmt.Sprintf("the node may open only %d files", files)
		r.Find(SettingDoubtful, "limits.max_connections", cause, diagnosis.OpenFilesRemedy)
	}
}

// findDoubtfulSettings sorts the warnings of Check into mistakes and choices.
func (p Parts) findDoubtfulSettings(ctx context.Context, c config.Config, r *Report) {
	mistakes := r.FindingsLog(SettingDoubtful)
	p.Warn(ctx, c, mistakes, r.NotesLog())
	WarnOfZonedStores(ctx, c, mistakes)
	for _, w := range c.Warnings {
		r.Find(SettingDoubtful, "", w.Cause, w.Remedy)
	}
	findOpenKeys(c, datadir.IsInContainer(), r)
	files, clients := delivery.FileLimit()
	judgeFileLimit(files, clients, c.Limits.MaxConnections, r)
	if why := p.DirectObstacle(c); why != "" {
		r.Find(diagnosis.DirectDownloadsFail, "api.direct_downloads", "api.direct_downloads has no effect, because "+why,
			"correct that, or remove api.direct_downloads")
	}
	if c.Node.Role != "client" {
		warnOfUnsharedStores(ctx, c, r.NotesLog())
	}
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
func (p Parts) examineKeystone(ctx context.Context, c config.Config, r *Report, onLogin func(identity.Identity)) error {
	auth, err := p.OpenAuth(ctx, c, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer auth.Close()
	k := auth.(*identity.KeystoneAuth)
	k.LookUp(ctx)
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

func (p Parts) examineTargets(ctx context.Context, c config.Config, r *Report) error {
	targets, err := p.OpenTargets(c.Notifications)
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

func (p Parts) checkDatabaseAlone(ctx context.Context, c config.Config, name string, r *Report) error {
	var tests ServiceTests
	return p.withDatabase(ctx, c, slog.New(slog.DiscardHandler), &tests, func(db *sqlstore.DB, err error) error {
		if err == nil && p.lacksRecords(ctx, c) {
			r.Add(diagnosis.LostRecords)
			return nil
		}
		if err != nil || db == nil {
			tests.addTo(r)
			return err
		}
		sent := time.Now()
		now, err := db.Now(ctx)
		if err != nil {
			return err
		}
		r.Merge(Report{Findings: diagnosis.CheckDatabaseClock(name, now, sent, time.Now())})
		//mutate:replace cmd/glimpse/node.TestDoctorNamesMistakesOfTheDatabase !c.Trial => true
		tryWrites := !c.Trial // before its start, a trial may still name the original database
		if err := checkAccess(ctx, c, db, tryWrites, r); err != nil {
			return err
		}
		if err := checkLocations(ctx, c, db, r); err != nil {
			return err
		}
		checkPlaces(ctx, c, func(ctx context.Context) (consistency.Places, error) { return p.SurveyAlone(ctx, c, db) }, r)
		return nil
	})
}

// addTo adds the tests that have not failed.
func (t *ServiceTests) addTo(r *Report) {
	for _, test := range *t {
		switch test.Result {
		case "tested":
			r.Pass(test.Text)
		case "not tested":
			r.Skip(test.Text)
		case "warning":
			r.Note(test.Text)
		}
	}
}

// checkRecords also finds a node that has forgotten its cluster. Members compare the table of nodes with the gossip themselves.
func (n Node) checkRecords(ctx context.Context, r *Report) error {
	// The status also knows the losses that only a trace of the node shows.
	if records, err := n.DB.Settings.CheckRecords(ctx, sqlstore.Trace{}); err == nil &&
		(records.AreGone || !records.HasTables) {
		r.Add(diagnosis.LostRecords)
		return nil
	}
	if err := checkAccess(ctx, n.Config, n.DB, true, r); err != nil {
		return err
	}
	rows, err := n.DB.Nodes.LiveNodes(ctx)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(rows, func(row registry.NodeRow) bool { return row.ID != n.ID }); i >= 0 && !n.Config.IsClustered() {
		r.Find(NotInCluster, "", "the node is in no cluster, but uses the database of the cluster with the node "+rows[i].Name,
			"set cluster.label and the other keys of cluster as on that node")
	}
	findDoubts(n.Doubts, r)
	if err := checkLocations(ctx, n.Config, n.DB, r); err != nil {
		return err
	}
	n.noteHeldImages(ctx, r)
	checkPlaces(ctx, n.Config, n.Survey, r)
	return nil
}

// searchTime limits the search in the locations of all images, which can be slow in a sound database.
const searchTime = 8 * time.Second

const (
	encryptionKey = "api.metadata_encryption_key"
	sampledURLs   = 20 // also nodes without a survey try to decrypt so many locations
)

// checkLocations finds locations that this node can't decrypt, and a quota that allows too few locations.
func checkLocations(ctx context.Context, c config.Config, db *sqlstore.DB, r *Report) error {
	urls, err := db.Inventory.LocationURLs(ctx, []string{""}, "", sampledURLs)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(urls, func(url secret.Text) bool { return url != "" && !strings.Contains(url.Reveal(), ":") }) {
		r.Find(SettingDoubtful, encryptionKey, "the node can't decrypt the locations of some of the newest images",
			"set api.metadata_encryption_key to the key with which Glance or the other nodes have written them")
	}
	checkLocationQuota(ctx, c, db, r.FindingsLog(SettingDoubtful), func(text string) { r.Skip(text) })
	findStuckImages(ctx, c, db, r)
	noteWaitingDeletions(ctx, c, db, r)
	noteUnfoundFiles(ctx, db, r)
	noteScrubbing(ctx, c, db, r)
	for _, note := range suggestIndexes(ctx, db) {
		r.Note(note)
	}
	if note := describeAuditPeriod(ctx, c, db); note != "" {
		r.Note(note)
	}
	return nil
}
