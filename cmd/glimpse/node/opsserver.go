package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node/listen"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/api"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/loopback"
	"glimpse/registry/base/unixsocket"
	"glimpse/registry/periodic"
	"glimpse/registry/sqlstore"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/net/netutil"
)

// opsServer serves the operator API: metrics, health checks, profiles and commands. Its clients have full access. So
// the listener is on loopback or a Unix socket, for few accounts, or clients need a certificate.
type opsServer struct {
	http *http.Server
	mux  *http.ServeMux // checks no caller, so only this process may use it
	ln   net.Listener
	cert *listen.Certificate // nil: no TLS
}

// newOpsServer opens the listener. serve answers requests. Each function in more adds requests.
func newOpsServer(ctx context.Context, c config.Config, reg *prometheus.Registry, h *health, r *periodic.Runner, log *slog.Logger, more ...func(*http.ServeMux)) (*opsServer, error) {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metricsHandler(reg))
	h.handle(mux)
	registerServiceHandlers(mux, r)
	for _, register := range more {
		register(mux)
	}
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, strings.Join(config.HideValues(os.Args), "\x00")) // the client may have disconnected
	})
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	ln, cert, err := listenOps(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("listen.ops: %w", err)
	}
	guarded := onlyOperators(newHostGuard(c), loopback.NewGuard(), mux)
	return &opsServer{ln: listen.Retrying(ln, log), cert: cert, mux: mux, http: newOpsHTTPServer(guarded, log)}, nil
}

// onlyOperators refuses other accounts and web pages, because the operator API has secrets and accepts commands.
// Metrics and health checks are public. A Unix socket and TLS have admitted only operators, and browsers can't
// connect to them.
func onlyOperators(hosts api.HostGuard, accounts *loopback.Guard, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		isPublic := slices.Contains([]string{"/metrics", "/livez", "/healthz", "/readyz"}, r.URL.Path)
		if isPublic || r.TLS != nil || local != nil && local.Network() == "unix" {
			next.ServeHTTP(w, r)
			return
		}
		remote, _ := netip.ParseAddrPort(r.RemoteAddr) // the guard refuses an invalid address
		//mutate:false cmd/tests/systest/node.TestOperatorAPIServesOnlyOperators
		if err := accounts.CheckClient(r.Context(), local, net.TCPAddrFromAddrPort(remote)); err != nil {
			code := http.StatusServiceUnavailable
			if _, ok := errors.AsType[*loopback.Refusal](err); ok {
				code = http.StatusForbidden
			}
			http.Error(w, err.Error(), code)
			return
		}
		//mutate:false TestOpsServerRefusesWebPages
		if !hosts.Accepts(r.Host, r.Header.Values, nil) {
			http.Error(w, "the operator API refuses foreign web pages, and browsers with an unknown host name: "+
				"use 127.0.0.1 or localhost as host, or add the name to listen.allowed_hosts", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func newOpsHTTPServer(h http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler: h, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
		ConnState: listen.LimitIdle(), ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
}

// listenOps opens the listener of the configuration.
func listenOps(ctx context.Context, c config.Config) (ln net.Listener, cert *listen.Certificate, err error) {
	if path, ok := c.OpsSocket(); ok {
		//mutate:replace TestOpsSocketReplacesStaleSocket 0o660 => 0o666
		ln, err = unixsocket.Listen(ctx, path, 0o660, -1)
		return ln, nil, err
	}
	t := c.Listen.OpsTLS
	if t.ClientCA == "" {
		ln, err = new(net.ListenConfig).Listen(ctx, "tcp", c.Listen.Ops)
		return ln, nil, err
	}
	if cert, err = listen.OpenCertificate("listen.ops_tls", listen.CertificateFiles{Cert: t.Cert, Key: t.Key, ClientCA: t.ClientCA}); err != nil {
		return nil, nil, err
	}
	if ln, err = listen.TCP(ctx, c.Listen.Ops); err != nil {
		return nil, nil, err
	}
	return cert.Secure(ln), cert, nil
}

// serve answers requests until close is called.
func (o *opsServer) serve() error {
	if err := o.http.Serve(o.ln); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

func (o *opsServer) close() error { return errors.Join(o.http.Close(), ignoreClosed(o.ln.Close())) }

func ignoreClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// maxMonitoringConnections leaves the other files of the process to the Image API.
const maxMonitoringConnections = 256

// newMonitoringServer opens a listener without secrets and commands, so that clients need no certificate.
func newMonitoringServer(ctx context.Context, address string, reg *prometheus.Registry, h *health, log *slog.Logger) (*opsServer, error) {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metricsHandler(reg))
	h.handle(mux)
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listen.monitoring: %w", err)
	}
	s := newOpsHTTPServer(mux, log)
	s.WriteTimeout = time.Minute // unknown clients must not keep connections by reading slowly
	return &opsServer{ln: listen.Retrying(netutil.LimitListener(ln, maxMonitoringConnections), log), http: s}, nil
}

func metricsHandler(reg *prometheus.Registry) http.Handler {
	return promhttp.HandlerFor(reg, promhttp.HandlerOpts{MaxRequestsInFlight: 8})
}

// health answers health checks. They have short timeouts, so it never waits for other services.
type health struct {
	disableFile *disableFile // the node is out of service while this file exists
	draining    atomic.Bool
	database    func() (reachable bool, since time.Time)
	server      *sqlstore.DB            // names the causes of its problems; may be nil
	registry    string                  // its name in messages; "": the database
	grace       time.Duration           // how long the node serves cached records without the database
	keystone    *identity.KeystoneAuth  // nil: auth.mode is not keystone
	stores      func() []origin.Verdict // may be nil

	// These fields explain problems, and never change readiness.
	auth          identity.Authenticator
	deletionPause deletionPause
	records       recordsWatch

	upstreamFault func() dial.Fault // nil: the registry is a database
	mayBeBusy     func() bool       // clients then wait for the registry, so the node stays ready; may be nil
}

// outOfService returns Glance's text for the reason why an operator has taken the node out of service, else "".
func (h *health) outOfService() string {
	if h.draining.Load() {
		return "DRAINING"
	}
	if h.disableFile.exists() {
		return diagnosis.DisabledByFile
	}
	return ""
}

// ready reports whether the node can serve requests. A short outage of the database does not count: all nodes lose it at
// once, and a load balancer would remove them all. The reasons contain no addresses.
func (h *health) ready() (ok bool, reasons []string) {
	ok, state := h.check()
	return ok, diagnosis.Texts(state.Problems())
}

func (h *health) check() (ready bool, s diagnosis.Health) {
	s.OutOfService, s.Registry = h.outOfService(), h.registry
	ready = s.OutOfService == ""
	if reachable, since := h.database(); !reachable {
		serves := time.Since(since) < h.grace || h.mayBeBusy != nil && h.mayBeBusy()
		ready, s.RegistryOutage = ready && serves, since
	}
	if h.server != nil {
		s.NoQuorum, s.RefusesLogin = h.server.LacksQuorum(), h.server.RefusesLogin()
		s.ReadOnly, _ = h.server.ReadOnly()
		s.RegistryFault = h.server.Fault()
	}
	if h.upstreamFault != nil {
		s.RegistryFault = h.upstreamFault()
	}
	if h.keystone != nil {
		can, reason := h.keystone.Ready()
		ready, s.Keystone, s.KeystoneRefuses = ready && can, reason, h.keystone.IsRefused()
	}
	if h.stores != nil {
		s.Stores = h.stores() // other and cached images are still served
	}
	return ready, s
}

// handle adds the health checks to the operator API. /healthz is the former name of /livez.
func (h *health) handle(mux *http.ServeMux) {
	live := func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("ok\n")) }
	mux.HandleFunc("GET /livez", live)
	mux.HandleFunc("GET /healthz", live)
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		ok, reasons := h.ready()
		text := strings.Join(reasons, "\n")
		if !ok {
			http.Error(w, text, http.StatusServiceUnavailable)
			return
		}
		w.Write([]byte(strings.TrimSuffix("ready\n"+text, "\n") + "\n"))
	})
}
