package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/images/importing"
	"glimpse/proxy/images/importing/fetch"
	"glimpse/proxy/images/importing/plugins"
	"glimpse/proxy/images/importing/remote"
	"glimpse/registry/base/dial"

	"github.com/prometheus/client_golang/prometheus"
)

// openImporter returns the service that imports images.
func openImporter(n *imageService) (*importing.Service, error) {
	c := n.config
	i := c.Import
	limits := fetch.Limits{Size: int64(c.API.ImageSizeCap), Patience: i.DataTimeout}
	//mutate:replace TestURLsOfUsersFollowConfiguredRules i.Rules => fetch.Rules{AllowedHosts: i.AllowedHosts}
	client := fetch.New(i.Rules, limits)
	n.onClose(func(context.Context) error { client.Close(); return nil })
	pipeline, err := plugins.New(pluginsConfig(c, n.log))
	if err != nil {
		return nil, fmt.Errorf("import.plugins: %w", err)
	}
	regions, err := openRegions(n.Node, limits)
	if err != nil {
		return nil, err
	}
	methods := make([]importing.Method, len(i.Methods))
	for k, name := range i.Methods {
		methods[k] = importing.Method(name)
	}
	s := importing.New(importing.Config{
		//mutate:replace TestConfiguredRulesHoldDuringImports Methods: methods => Methods: append(methods, importing.CopyImage)
		Registry: n.registry, Methods: methods, Fetcher: client, Remote: regions, Plugins: pipeline, Limits: c.API.ImageLimits(),
		Uploader: n.operations.Uploader, Copier: n.operations.Copier,
		Locations: n.operations.Locations, Deleter: n.operations.Deleter, Stores: n.imageStores, Quotas: n.quotas,
		NodeID: n.id, StageHost: stageHost(c), TaskOptions: i.TaskOptions, OwnTasks: c.Node.Role == "client", Rules: n.keeping,
		Observe: func(method importing.Method, ok bool, took time.Duration) {
			result := map[bool]string{true: "success", false: "failure"}[ok]
			n.metrics.imports.WithLabelValues(string(method), result).Observe(took.Seconds())
		}, SickStores: n.sickStores, Delegate: n.delegate, History: n.activity.History, Log: n.log,
	})
	n.metrics.registerImporter(s)
	return s, nil
}

func (m *metrics) registerImporter(s *importing.Service) {
	m.reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "glimpse_imports_running", Help: "Imports that run or wait on this node.",
	}, func() float64 { return float64(s.Running()) }))
	m.reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "glimpse_imports_waiting",
		Help: "Imports and requested copies that this node could run with a free slot.",
	}, func() float64 { return float64(s.Waiting()) }))
}

func pluginsConfig(c config.Config, log *slog.Logger) plugins.Config {
	//mutate:replace TestConfiguredRulesHoldDuringImports c.Import.Config => plugins.Config{}
	p := c.Import.Config
	p.SizeLimit, p.IgnoredGPTChecks, p.Log = int64(c.API.ImageSizeCap), c.API.GPTSafetyChecksNonfatal, log
	return p
}

// openRegions returns the source for images of other regions. Without Keystone, it refuses all requests.
func openRegions(n *Node, limits fetch.Limits) (*remote.Source, error) {
	k := keystoneConfig(n.config.Auth.Keystone, n.log)
	client, err := n.newHTTPClient(fetch.AllowRenegotiation)
	if err != nil {
		return nil, err
	}
	transport, err := identity.NewTransport(k)
	if err != nil {
		return nil, err
	}
	fetch.AllowRenegotiation(transport)
	data := fetch.NewTrusted(dial.NewTransport(transport), limits)
	n.onClose(func(context.Context) error { data.Close(); return nil })
	s := &remote.Source{HTTP: client, Data: data, Catalog: identity.Catalog{HTTP: client}, Prefixes: n.config.Import.GlanceDownloadProperties}
	if n.config.Auth.Mode == "keystone" {
		s.Catalog.AuthURL = k.AuthURL
	}
	return s, nil
}

// glanceClient returns the client for a Glance on the same database, or nil if the configuration has none. A trial has none:
// the Glance would change or delete the image of the original.
func glanceClient(n *Node) (*http.Client, error) {
	//mutate:replace TestStoresOfTrialKeepData || n.config.Trial =>
	if len(n.config.Import.GlanceURLs) == 0 || n.config.Trial {
		return nil, nil
	}
	client, err := n.newHTTPClient()
	if err != nil {
		return nil, err
	}
	client.Timeout = time.Minute // as in Glance
	return client, nil
}

// stageHost returns the URL to which a Glance on the same database sends requests for images that Glimpse has staged.
func stageHost(c config.Config) string {
	if u := c.Import.WorkerSelfReferenceURL; u != "" {
		return u
	}
	host, port, err := net.SplitHostPort(cmp.Or(c.Cluster.Advertise.API, advertisedAddress(c.Listen.API)))
	if err != nil {
		return ""
	}
	if host == "" { // the node listens on all addresses
		if host, err = os.Hostname(); err != nil {
			return ""
		}
	}
	return "http://" + net.JoinHostPort(host, port)
}
