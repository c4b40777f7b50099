package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/sending/direct"
)

const (
	// stepTime limits each request of a hypervisor, so that the later ones still have time.
	stepTime = 8 * time.Second
	// HypervisorTime limits ExamineHypervisor.
	HypervisorTime = 30 * time.Second
	// previews is the number of questions to the load balancer, because its nodes can differ.
	previews = 12
)

// ExamineHypervisor tries what Nova would do with this configuration: the login, a download through the load balancer, and one
// from each node that could be the target of a redirect.
func ExamineHypervisor(ctx context.Context, novaConfig string) Report {
	return Run(ctx, HypervisorTime, Check{
		Name: "Nova's login and its Image API", Kind: NovaFails,
		Remedy: "correct [service_user], [keystone_authtoken] or [glance] in " + novaConfig + ", or Keystone and its catalog",
		Run: func(ctx context.Context, r *Report) error {
			login, cancel := context.WithTimeout(ctx, stepTime)
			defer cancel()
			sessions, err := imageapi.OpenEachAsNova(login, novaConfig)
			for _, one := range each(sessions, func(s *imageapi.Session) Report { return examineEndpoint(ctx, s) }) {
				r.Merge(one)
			}
			return err
		},
	})
}

// hypervisor tests one Image API of Nova.
type hypervisor struct {
	*imageapi.Session
	report Report
	image  string // "": no download can be tried
}

func step[R any](ctx context.Context, fn func(context.Context) (R, error)) (R, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()
	return fn(ctx)
}

func examineEndpoint(ctx context.Context, s *imageapi.Session) (r Report) {
	defer s.Close()
	h := &hypervisor{Session: s}
	checks := []func(context.Context) Report{h.examine, h.checkCertificate, h.checkAnsweredURLs}
	for _, one := range each(checks, func(try func(context.Context) Report) Report {
		return try(ctx)
	}) {
		r.Merge(one)
	}
	return r
}

// checkCertificate looks at the certificate of the load balancer, which no node knows.
func (h *hypervisor) checkCertificate(ctx context.Context) (r Report) {
	if !strings.HasPrefix(h.Endpoint, "https:") {
		return r
	}
	// examine reports a failed connection, also that with an expired certificate.
	end, _ := step(ctx, func(ctx context.Context) (time.Time, error) { return h.CertificateEnd(ctx, h.Endpoint) })
	if _, isDue := (diagnosis.Expiry{At: end}).Problem(); isDue && !end.IsZero() {
		r.Find(diagnosis.CertificateExpires, h.Endpoint,
			"the certificate of "+h.Endpoint+" or of its CA expires on "+end.UTC().Format(time.DateOnly)+", and Nova then gets no images",
			"renew the certificate on the load balancer; a new CA also belongs into cafile in [glance] of Nova")
	}
	return r
}

func (h *hypervisor) examine(ctx context.Context) Report {
	var err error
	h.image, err = step(ctx, func(ctx context.Context) (string, error) { return h.FindAnyImage(ctx, h.Endpoint) })
	switch {
	case imageapi.CodeOf(err) == imageapi.NotAllowed && h.IsAnonymous():
		h.report.Skip("downloads from " + h.Endpoint + ", because Nova's configuration has no service user")
		return h.report
	case imageapi.StatusOf(err) == http.StatusForbidden: // Nova downloads with the tokens of users
	case err != nil:
		h.report.Find(NovaFails, h.Endpoint, fmt.Sprintf("Nova can't use the Image API at %s (%v)", h.Endpoint, err),
			"check the load balancer and its nodes, the endpoint in Keystone's catalog or in [glance], and cafile in [glance]")
		return h.report
	}
	if h.image == "" {
		h.report.Skip("the data of a download, because Nova's service user sees no image")
	}
	tries := []func(context.Context) Report{h.tryEndpoint, h.tryRedirects, h.tryNodes}
	for _, r := range each(tries, func(try func(context.Context) Report) Report { return try(ctx) }) {
		h.report.Merge(r)
	}
	return h.report
}

// download reads the start of the image, or else the list of images.
func (h *hypervisor) download(ctx context.Context, base string, r *Report) error {
	ctx, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()
	var err error
	if h.image == "" {
		_, err = h.FindAnyImage(ctx, base)
	} else {
		err = h.BeginDownload(ctx, base, h.image)
	}
	if imageapi.StatusOf(err) == http.StatusForbidden {
		r.Skip("the data of a download, because the policy refuses it to Nova's service user")
		return nil
	}
	return err
}

func (h *hypervisor) tryEndpoint(ctx context.Context) (r Report) {
	if err := h.download(ctx, h.Endpoint, &r); err != nil {
		r.Find(NovaFails, h.Endpoint, fmt.Sprintf("a download from %s fails (%v)", h.Endpoint, err), "run glimpse doctor on a node")
	} else {
		r.Pass("the Image API at " + h.Endpoint + ", as Nova uses it")
	}
	return r
}

// tryNodes searches the nodes as glimpse mount does. An obstacle is only a note, because Nova does not need this
// search.
func (h *hypervisor) tryNodes(ctx context.Context) (r Report) {
	nodes, err := step(ctx, func(ctx context.Context) ([]imageapi.Node, error) { return h.SearchNodes(ctx, "") })
	switch why := h.NodeObstacle(); {
	case err != nil:
		r.Skip(fmt.Sprintf("the nearest node for glimpse pull and instant boot (%v)", err))
	case why != nil:
		r.Note("for glimpse pull and instant boot, " + why.Error())
	case len(nodes) > 1:
		r.Pass("the nearest nodes for glimpse pull and instant boot")
	}
	return r
}

func (h *hypervisor) tryRedirects(ctx context.Context) (r Report) {
	type result struct {
		direct.Preview
		err error
	}
	targets := map[string]direct.PreviewTarget{}
	for _, p := range each(make([]struct{}, previews), func(struct{}) (p result) {
		_, p.err = step(ctx, func(ctx context.Context) (any, error) { return nil, h.PreviewRedirects(ctx, &p.Preview) })
		return p
	}) {
		switch {
		case imageapi.StatusOf(p.err) == http.StatusNotFound:
			r.Skip("direct downloads through " + h.Endpoint + ", where a Glance or an earlier version of Glimpse answers")
		case p.err != nil:
			r.Find(NovaFails, h.Endpoint, fmt.Sprintf("some requests to %s fail (%v)", h.Endpoint, p.err),
				"check the health checks of the load balancer, and run glimpse doctor on a node")
		default:
			judgePreview(p.Preview, &r)
		}
		for _, t := range p.Targets {
			targets[t.ID+" "+t.Endpoint] = t
		}
	}
	keys := slices.Sorted(maps.Keys(targets))
	for i, one := range each(keys, func(key string) Report { return h.tryTarget(ctx, targets[key]) }) {
		t := targets[keys[i]]
		r.Merge(one, cmp.Or(t.Name, t.ID))
	}
	return r
}

func judgePreview(p direct.Preview, r *Report) {
	switch {
	case !p.Enabled:
		r.Note("api.direct_downloads is not set, so all image data crosses the load balancer")
	case p.Obstacle == nil:
	case p.Client == "" && p.Obstacle.Reason == direct.NotProxied && isOwnAddress(p.Peer):
		r.Note("downloads are not redirected, because this machine reaches the node without a proxy that names the client")
	default:
		cause, remedy := p.Obstacle.Parts()
		seen := "the node sees the client " + cmp.Or(p.Client, "unknown") + " and the proxy " + p.Peer
		r.Find(diagnosis.DirectDownloadsFail, p.Obstacle.Reason, "downloads are not redirected, because "+cause+" ("+seen+")", remedy)
	}
}

func isOwnAddress(text string) bool {
	addr, err := netip.ParseAddr(text)
	own, _ := net.InterfaceAddrs() // without them, only loopback is known
	return err == nil && (addr.IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
		return strings.HasPrefix(a.String(), text+"/")
	}))
}

// tryTarget sends the token only to a node that has identified itself, and never with less protection than to the endpoint.
func (h *hypervisor) tryTarget(ctx context.Context, t direct.PreviewTarget) (r Report) {
	find := func(subject, cause, remedy string) Report {
		r.Find(diagnosis.DirectDownloadsFail, subject, cause, remedy)
		return r
	}
	switch {
	case t.Obstacle != nil && t.Obstacle.Reason == direct.NoTarget:
		r.Skip("direct downloads from nodes that are not ready, or have an earlier version or another auth.mode")
		return r
	case t.Obstacle != nil:
		cause, remedy := t.Obstacle.Parts()
		return find(t.Obstacle.Reason, "the node gets no direct downloads, because "+cause, remedy)
	//mutate:false TestTokenOfNovaReachesOnlyIdentifiedNodes
	case strings.HasPrefix(h.Endpoint, "https:") && !strings.HasPrefix(t.Endpoint, "https:"):
		return find("unencrypted", "Nova uses TLS, but a redirect would send its tokens unencrypted to the node",
			"let the load balancer set X-Forwarded-Proto: https, and remove scheme: http from api.direct_downloads")
	}
	findLoss := func(what string) Report {
		return find("packets_lost", fmt.Sprintf("this machine connects to the node at %s, but %s does not arrive, "+
			"probably because large packets get lost", t.Endpoint, what), direct.LossRemedy)
	}
	var connected atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{TLSHandshakeStart: func() { connected.Store(true) }})
	id, err := step(traced, func(ctx context.Context) (string, error) { return h.Identify(ctx, t.Endpoint) })
	switch {
	case connected.Load() && errors.Is(err, context.DeadlineExceeded):
		return findLoss("its certificate")
	//mutate:false TestTokenOfNovaReachesOnlyIdentifiedNodes
	//mutate:false TestHypervisorPassesOnlyUsableTargets
	case errors.Is(err, imageapi.ErrUntrusted):
		return find("certificate_refused", fmt.Sprintf("Nova would refuse the node at %s, because %v", t.Endpoint, err),
			"add the CA to cafile in [glance] of Nova, or give listen.tls a certificate of a trusted CA, with its intermediate certificates")
	case err != nil:
		return find("not_arrived", fmt.Sprintf("this machine does not reach the node at %s (%v)", t.Endpoint, err),
			"open this port in the firewall, or correct cluster.advertise.api")
	//mutate:false TestTokenOfNovaReachesOnlyIdentifiedNodes
	case id != t.ID:
		return find("other_server", "another server than the node answers at "+t.Endpoint,
			"write the node's own address into cluster.advertise.api")
	}
	_, err = step(ctx, func(ctx context.Context) (any, error) { return nil, h.ReadSchema(ctx, t.Endpoint) })
	//mutate:false TestHypervisorFindsLostLargePackets
	if errors.Is(err, context.DeadlineExceeded) { // the download shows all other errors
		return findLoss("a large answer")
	}
	if err := h.download(ctx, t.Endpoint, &r); err != nil {
		return find("download_fails", fmt.Sprintf("a download from the node at %s fails (%v)", t.Endpoint, err),
			"run glimpse doctor on a node. Without a finding there, "+direct.LossRemedy)
	}
	if t.Paused {
		return find("paused", "this machine reaches the node, but gets no direct downloads from it after earlier failures",
			"run glimpse cluster retry-direct on a node")
	}
	r.Pass("direct downloads to this machine")
	return r
}
