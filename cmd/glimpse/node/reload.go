package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"glimpse/backends/driver"
	"glimpse/backends/open"
	"glimpse/cluster/membership"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node/listen"
	"glimpse/cmd/glimpse/node/reload"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/access/quota"
	"glimpse/registry/base/secret"
	"glimpse/registry/sqlstore"
)

// certificateInterval is the time between two checks of the certificate files.
const certificateInterval = 10 * time.Second

// errBrokenFile replaces an error of the configuration in the node's problems, which reach other nodes and the
// history. Such an error can quote a password that lacks its quotation marks.
var errBrokenFile = errors.New("the node's log and glimpse serve --check name the error")

// Reload lets a running node read its configuration again.
type Reload struct {
	Requests <-chan struct{}               // each element requests a reload; nil: reload is disabled
	Calls    <-chan reload.Call            // requests whose sender waits for the result; may be nil
	Load     func() (config.Config, error) // reads the configuration
	Level    *slog.LevelVar                // log level of the node
}

// reloader changes the settings of a running node in a single goroutine.
type reloader struct {
	Reload
	node     *Node
	config   config.Config     // current configuration
	problems map[string]string // last logged error of each certificate
	limits   *quota.Keystone   // gets new credentials; nil: Keystone's limits are not used

	secrets []*waitingSecret
	waiting atomic.Value // []diagnosis.Problem: the secrets, for other goroutines

	startFiles  diagnosis.StartFiles
	databaseURL atomic.Pointer[secret.Text]   // nil: that of the start
	latest      atomic.Pointer[config.Config] // config, for other goroutines
	refusal     atomic.Value                  // string: the error of the last reload
}

// run reloads the configuration on request, and replaces changed certificates.
func (r *reloader) run(ctx context.Context) {
	r.config, r.problems = r.node.config, map[string]string{}
	tick := time.Tick(certificateInterval)
	for {
		var retry <-chan time.Time
		if len(r.secrets) > 0 {
			retry = time.After(secretInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-r.Requests:
			r.reload(ctx, r.Load)
		case call := <-r.Calls:
			read := r.Load
			if call.Refusal != "" {
				read = func() (config.Config, error) { return config.Config{}, errors.New(call.Refusal) }
			}
			call.Result <- r.reload(ctx, read)
		case <-retry:
			r.trySecrets(ctx)
		case <-tick:
			r.renewCertificates()
		}
	}
}

// reload reads the configuration and its files. If one of them is invalid, nothing changes.
func (r *reloader) reload(ctx context.Context, read func() (config.Config, error)) (result reload.Result) {
	n := r.node
	next, err := read()
	if err == nil {
		err = r.decodeStores(next)
	}
	var use []func()
	var restart []string
	var secrets []storage.NewSecret
	shown := errBrokenFile
	if err == nil {
		use, err = r.prepare(ctx, next)
		shown = cmp.Or(err, shown)
	}
	if err == nil {
		if restart, secrets, err = n.stores.Renew(next); err != nil {
			// Only the store with the error has kept its accounts.
			_, _, _ = n.stores.Renew(r.config)
		}
	}
	if err != nil {
		n.log.ErrorContext(ctx, "the configuration was not reloaded, and nothing has changed: correct the error and send SIGHUP again", "error", err)
		const refused = "the node has refused the configuration, and keeps the previous one: "
		r.refusal.Store(refused + shown.Error())
		return reload.Result{Error: refused + err.Error()}
	}
	for _, fn := range use {
		fn()
	}
	r.secrets = nil
	for _, s := range append(secrets, r.renewKeystone(next)...) {
		r.secrets = append(r.secrets, &waitingSecret{NewSecret: s})
	}
	result.Warnings = r.trySecrets(ctx)
	r.config = next
	r.latest.Store(&next)
	restart = append(restart, n.config.NeedsRestart(next)...)
	if n.cluster != nil {
		err = n.cluster.members.ReloadKeys(ctx)
	}
	if err != nil { // a file has changed after the check in prepare
		n.log.ErrorContext(ctx, "the configuration was reloaded only in part: correct the error and send SIGHUP again", "error", err)
		result.Error = "the node has reloaded the configuration only in part: " + err.Error()
	}
	r.refusal.Store(result.Error)
	n.log.InfoContext(ctx, "the configuration was reloaded", "file", next.File)
	if len(restart) > 0 {
		n.log.WarnContext(ctx, "these settings have changed in the configuration, but take effect only after a restart", "keys", strings.Join(restart, " "))
	}
	files := slices.Concat(r.startFiles.Changed())
	if len(files) > 0 {
		n.log.WarnContext(ctx, "these files with certificates have changed, but take effect only after a restart",
			"files", strings.Join(files, " "))
	}
	if waiting := slices.Concat(restart, files); len(waiting) > 0 {
		result.Warnings = append(result.Warnings, "these changes need a restart: "+strings.Join(waiting, " "))
	}
	// The level changes last, so that the previous messages are visible.
	r.Level.Set(next.Log.ParseLevel())
	return result
}

// prepare checks the new settings. The returned functions put them into use.
func (r *reloader) prepare(ctx context.Context, next config.Config) (use []func(), err error) {
	n := r.node
	var errs []error
	add := func(fn func(), err error) {
		if errs = append(errs, err); fn != nil {
			use = append(use, fn)
		}
	}
	add(n.policy.Prepare())
	//mutate:delete TestReloadAppliesNewLoginOfDatabase
	add(r.prepareLogin(ctx, next))
	add(n.prepareCacheSize(ctx, next))
	add(func() { n.sendRate.SetLimit(int64(next.Limits.SendRate)) }, nil)
	for _, c := range n.certificates(next) {
		add(c.prepare())
	}
	if file := n.config.Cluster.KeyringFile; n.cluster != nil && file != "" {
		add(nil, membership.CheckKeyFile(file))
	}
	add(func() {
		limits := next
		limits.Cluster.RebalanceRate = n.config.Cluster.RebalanceRate // it also limits the copies of new uploads
		n.runner.ReplaceLimits(serviceLimits(limits))
	}, nil)
	return use, errors.Join(errs...)
}

func (r *reloader) decodeStores(next config.Config) (all error) {
	for id, keys := range next.Stores {
		_, err := open.Decode(id, keys, driver.Dirs{Data: r.node.config.DataDir, Config: next.FilesDir()})
		all = errors.Join(all, err)
	}
	return all
}

// renewKeystone returns the credentials of the service user if they need a trial.
func (r *reloader) renewKeystone(next config.Config) []storage.NewSecret {
	k, c := r.node.health.keystone, keystoneConfig(next.Auth.Keystone, nil)
	validates := k != nil && next.Auth.Mode == "keystone"
	s := storage.NewSecret{Section: "auth.keystone", Use: func() error {
		if validates {
			k.SetCredentials(c)
		}
		if r.limits != nil {
			r.limits.SetCredentials(c)
		}
		return nil
	}}
	if validates {
		s.TryNew, s.TryOld = k.PrepareCredentials(c)
	}
	if s.TryNew == nil {
		_ = s.Use() // ends the delay after a refused login
		return nil
	}
	return []storage.NewSecret{s}
}

// prepareLogin tests a new user or password of the database. Any other change of registry.url waits for a restart.
func (r *reloader) prepareLogin(ctx context.Context, next config.Config) (use func(), err error) {
	n, c := r.node, r.node.withCurrentLogin()
	if next.Registry.URL == c.Registry.URL || !sqlstore.DiffersOnlyInLogin(c.Registry.URL.Reveal(), next.Registry.URL.Reveal()) {
		return n.db.EndLoginPause, nil // the operator may have repaired the account
	}
	c.Registry.URL = next.Registry.URL
	if err := storage.CheckLogin(ctx, c, n.settings); err != nil {
		return nil, err
	}
	return func() {
		_ = n.db.SetLogin(c.Registry.URL.Reveal()) // only the login differs
		r.databaseURL.Store(&c.Registry.URL)
		if n.saved != nil {
			n.saved.SetLogin(ctx, savedLogin(c))
		}
	}, nil
}

// withCurrentLogin returns the configuration of the start, with the registry.url that is in effect.
func (n *Node) withCurrentLogin() config.Config {
	c := n.config
	if url := n.reloader.databaseURL.Load(); url != nil {
		c.Registry.URL = *url
	}
	return c
}

// renewCertificates replaces certificates after a change of their files. It logs each error once.
func (r *reloader) renewCertificates() {
	for _, c := range r.node.certificates(r.config) {
		use, err := c.prepare()
		if use != nil {
			use()
			r.node.log.Info("the certificate of this node was renewed", "section", c.section)
		}
		text := ""
		if err != nil {
			text = err.Error()
		}
		if text != "" && text != r.problems[c.section] {
			r.node.log.Warn("the changed certificate is invalid; the previous certificate stays in use", "error", err)
		}
		r.problems[c.section] = text
	}
}

// renewableCertificate is a certificate of the node. prepare returns a function that uses changed files, or nil.
type renewableCertificate struct {
	section string // section of the configuration
	prepare func() (use func(), err error)
}

// certificates returns the certificates of the node, with the files of a configuration.
func (n *Node) certificates(c config.Config) (all []renewableCertificate) {
	if t := c.Listen.TLS; n.tlsCert != nil && t.Address != "" {
		all = append(all, renewableCertificate{"listen.tls", func() (func(), error) {
			return n.tlsCert.Prepare(listen.CertificateFiles{Cert: t.Cert, Key: t.Key, ClientCA: t.ClientCA})
		}})
	}
	if t := c.Listen.OpsTLS; n.ops.cert != nil && t.ClientCA != "" {
		all = append(all, renewableCertificate{"listen.ops_tls", func() (func(), error) {
			return n.ops.cert.Prepare(listen.CertificateFiles{Cert: t.Cert, Key: t.Key, ClientCA: t.ClientCA})
		}})
	}
	if n.cluster != nil && n.cluster.identity != nil {
		all = append(all, renewableCertificate{"cluster.tls", n.cluster.identity.Prepare})
	}
	return all
}
