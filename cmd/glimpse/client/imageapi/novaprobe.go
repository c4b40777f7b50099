package imageapi

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"
)

// ErrUntrusted means that the client would refuse the certificate of a server.
var ErrUntrusted = errors.New("the certificate is not trusted")

// OpenEachAsNova returns a session for each Image API that Nova uses, with Nova's trust in certificates. Unlike OpenAsNova, it
// tries nothing else. It returns the usable sessions also with an error.
func OpenEachAsNova(ctx context.Context, file string) (all []*Session, err error) {
	login, routes, err := logInAsNova(ctx, file, Login{})
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, r := range routes[:len(routes)-1] {
		s, err := login.through(r, Login{})
		if errs = append(errs, err); err == nil {
			all = append(all, s)
		}
	}
	return all, errors.Join(errs...)
}

// Identify returns the id of the node at base, or "" for another server. It sends no token. It completes the handshake before it
// judges the certificate, because a node takes a failed handshake for the refusal of a redirected client.
func (s *Session) Identify(ctx context.Context, base string) (node string, err error) {
	trust := s.http.Transport.(*http.Transport).TLSClientConfig
	lenient := trust.Clone()
	//mutate:delete cmd/glimpse/node.TestDoctorNeitherConfirmsNorWithdrawsTarget
	lenient.InsecureSkipVerify = true
	anonymous := Session{http: newHTTPClient(lenient, nil)}
	defer anonymous.Close()
	resp, err := anonymous.sendOnce(ctx, request{method: http.MethodGet, base: base, path: "/healthcheck"}, "")
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	//mutate:false TestProbeJudgesCertificateAsNovaAfterHandshake
	if resp.TLS != nil && !trust.InsecureSkipVerify {
		err = verifyServer(resp.TLS, resp.Request.URL.Hostname(), trust.RootCAs)
	}
	return resp.Header.Get("X-Glimpse-Node"), err
}

// CertificateEnd returns the time from which this session refuses the present certificate of the server at base. It is zero if
// the session verifies none. The request has no token.
func (s *Session) CertificateEnd(ctx context.Context, base string) (end time.Time, err error) {
	resp, err := s.sendOnce(ctx, request{method: http.MethodGet, base: base, path: "/healthcheck"}, "")
	if err != nil {
		return end, err
	}
	defer resp.Body.Close()
	if resp.TLS == nil {
		return end, nil
	}
	for _, chain := range resp.TLS.VerifiedChains { // one valid chain is enough
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(end) {
			end = first.NotAfter
		}
	}
	return end, nil
}

func verifyServer(state *tls.ConnectionState, host string, authorities *x509.CertPool) error {
	//mutate:replace TestProbeJudgesCertificateAsNovaAfterHandshake DNSName: host, =>
	o := x509.VerifyOptions{DNSName: host, Roots: authorities, Intermediates: x509.NewCertPool()}
	for _, c := range state.PeerCertificates[1:] {
		o.Intermediates.AddCert(c)
	}
	if _, err := state.PeerCertificates[0].Verify(o); err != nil {
		return fmt.Errorf("%w (%w)", ErrUntrusted, err)
	}
	return nil
}

// PreviewRedirects asks where a download of Nova could be redirected to. Each call has a connection of its own, so that a load
// balancer chooses another node.
func (s *Session) PreviewRedirects(ctx context.Context, into any) error {
	q := request{method: http.MethodGet, base: s.Endpoint, path: "/glimpse/v1/direct-targets", header: http.Header{"Connection": {"close"}}}
	return s.callJSON(ctx, q, http.StatusOK, into)
}

// FindAnyImage returns the id of the largest image with data from the first page of the list at base, or "".
func (s *Session) FindAnyImage(ctx context.Context, base string) (id string, err error) {
	var page struct{ Images []Record }
	err = s.callJSON(ctx, request{method: http.MethodGet, base: base, path: "/v2/images?status=active&limit=10"}, http.StatusOK, &page)
	var largest int64
	for _, m := range page.Images {
		if m.Size() > largest {
			id, largest = m.Text("id"), m.Size()
		}
	}
	return id, err
}

// ReadSchema reads a document that needs large packets, but neither an image nor a store.
func (s *Session) ReadSchema(ctx context.Context, base string) error {
	return s.readStart(ctx, request{method: http.MethodGet, base: base, path: "/v2/schemas/images"})
}

// probeBytes fill several packets of any size.
const probeBytes = 128 << 10

// BeginDownload reads the start of an image. Its ticket is unknown to all nodes, so none redirects the request, or learns from it.
func (s *Session) BeginDownload(ctx context.Context, base, id string) error {
	path := "/v2/images/" + id + "/file?glimpse_direct=probe"
	header := http.Header{"Range": {fmt.Sprint("bytes=0-", probeBytes-1)}}
	return s.readStart(ctx, request{method: http.MethodGet, base: base, path: path, header: header})
}

func (s *Session) readStart(ctx context.Context, q request) error {
	resp, err := s.send(ctx, q)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusPartialContent {
		return responseError(resp)
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, io.LimitReader(resp.Body, probeBytes))
	return err
}
