package node

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/status"
	"glimpse/registry/pemfile"
)

// These constants limit a call of the operator API.
const (
	opsCallTime = 30 * time.Second
	// maxOpsAnswer is enough for a list of 10,000 images with parts on 100 nodes.
	maxOpsAnswer = 128 << 20
)

// ErrUnknownCommand is the answer of an earlier version, or of the other kind of node.
var ErrUnknownCommand = errors.New("the version or the kind of the node does not support this command")

// OpsCredentials are the PEM files for the operator API of a node on another machine.
type OpsCredentials struct {
	CA         string // of the node's certificate; "": the CAs of the system
	Cert, Key  string // of the client
	ServerName string // in the node's certificate; "": the host of the address
}

// OpsClient calls the operator API of a node.
type OpsClient struct {
	base string
	http http.Client
	at   string // the address that the operator has named; "": that of the configuration
}

// NewOpsClient returns a client for the node that runs with this configuration.
func NewOpsClient(c config.Config, files OpsCredentials) (*OpsClient, error) {
	if path, ok := c.OpsSocket(); ok {
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", path)
		}
		return &OpsClient{base: "http://node", http: http.Client{Transport: &http.Transport{DialContext: dial}}}, nil
	}
	if c.Listen.OpsTLS.ClientCA != "" {
		return newTLSOpsClient(c.Listen.Ops, files)
	}
	return &OpsClient{base: "http://" + c.Listen.Ops, http: http.Client{Transport: &http.Transport{}}}, nil
}

// NewRemoteOpsClient returns a client for the node at this address. Without credentials, the address must be on
// loopback, like the end of an SSH tunnel. All other connections use TLS.
func NewRemoteOpsClient(address string, files OpsCredentials) (*OpsClient, error) {
	if _, _, err := net.SplitHostPort(address); err != nil && files == (OpsCredentials{}) {
		return nil, errors.New("--at must have the form HOST:PORT, such as 127.0.0.1:9294")
	}
	//mutate:replace TestEndOfTunnelNeedsNoCertificate && config.IsLoopback(address) =>
	if files == (OpsCredentials{}) && config.IsLoopback(address) {
		return &OpsClient{base: "http://" + address, http: http.Client{Transport: &http.Transport{}}, at: address}, nil
	}
	c, err := newTLSOpsClient(address, files)
	if err == nil {
		c.at = address
	}
	return c, err
}

var errNeedsCertificate = errors.New("this node requires a client certificate; set --client-cert and --client-key")

func newTLSOpsClient(address string, files OpsCredentials) (*OpsClient, error) {
	if files.Cert == "" || files.Key == "" {
		return nil, errNeedsCertificate
	}
	t, err := pemfile.ClientTLS(files.CA, files.Cert, files.Key)
	if err != nil {
		return nil, err
	}
	t.ServerName = files.ServerName
	return &OpsClient{base: "https://" + address, http: http.Client{Transport: &http.Transport{TLSClientConfig: t}}}, nil
}

// Close closes the connections.
func (c *OpsClient) Close() { c.http.CloseIdleConnections() }

// Status returns the members of the cluster as the node sees them.
func (c *OpsClient) Status(ctx context.Context) (s ClusterStatus, err error) {
	return s, c.call(ctx, http.MethodGet, "/cluster", nil, &s)
}

// Report returns the data of the status page.
func (c *OpsClient) Report(ctx context.Context) (r status.Report, err error) {
	return r, c.call(ctx, http.MethodGet, "/status.json", nil, &r)
}

// Drain starts the drain of the node and does not wait. It fails if name belongs to another node. Without force, it also
// fails if the node has the only copy of images.
func (c *OpsClient) Drain(ctx context.Context, name string, within time.Duration, force bool) (r DrainResponse, err error) {
	return r, c.call(ctx, http.MethodPost, "/cluster/drain", drainRequest{Node: name, Within: within.String(), Force: force}, &r)
}

// ChangeKeys lists, adds, uses or removes a gossip key. It returns the keys after that; the first one is in use.
func (c *OpsClient) ChangeKeys(ctx context.Context, action, key string) (keys []string, err error) {
	return keys, c.call(ctx, http.MethodPost, "/cluster/keys", keysRequest{Do: action, Key: key}, &keys)
}

// Services returns the periodic services of the node.
func (c *OpsClient) Services(ctx context.Context) (all []ServiceStatus, err error) {
	return all, c.call(ctx, http.MethodGet, "/services", nil, &all)
}

// ChangeService runs, pauses or resumes a service. A run that takes long continues after the call.
func (c *OpsClient) ChangeService(ctx context.Context, action, name string) error {
	return c.call(ctx, http.MethodPost, "/services", serviceRequest{Do: action, Name: name}, &struct{}{})
}

// LimitService changes the limits of a service until the node stops. nil keeps a limit.
func (c *OpsClient) LimitService(ctx context.Context, name string, bytes, requests *int64) error {
	return c.call(ctx, http.MethodPost, "/services", serviceRequest{Do: "limit", Name: name, Bytes: bytes, Requests: requests}, &struct{}{})
}

// VerifyCache makes the node read its whole cache again, and returns without waiting for the end.
func (c *OpsClient) VerifyCache(ctx context.Context) (p CacheVerification, err error) {
	return p, c.call(ctx, http.MethodPost, verificationPath, struct{}{}, &p)
}

// CacheVerification returns the progress of VerifyCache.
func (c *OpsClient) CacheVerification(ctx context.Context) (p CacheVerification, err error) {
	return p, c.call(ctx, http.MethodGet, verificationPath, nil, &p)
}

// SupportReport returns the files of a report about the node with this id. "": the node of this client.
func (c *OpsClient) SupportReport(ctx context.Context, id string) (files map[string]string, err error) {
	return files, c.call(ctx, http.MethodGet, "/support?node="+url.QueryEscape(id), nil, &files)
}

// call sends a request and decodes the response.
func (c *OpsClient) call(ctx context.Context, method, path string, body, into any) error {
	return c.callWithin(ctx, opsCallTime, method, path, body, into)
}

func (c *OpsClient) callWithin(ctx context.Context, limit time.Duration, method, path string, body, into any) error {
	var sent []byte // empty for GET
	if body != nil {
		var err error
		if sent, err = json.Marshal(body); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, bytes.NewReader(sent))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := c.http.Do(req)
	if _, ok := errors.AsType[x509.HostnameError](err); ok {
		return fmt.Errorf("set --server-name to a name in the node's certificate: %w", err)
	}
	if err != nil && c.at != "" {
		return fmt.Errorf("no node answers at %s: %w", c.at, err)
	}
	if err != nil {
		return fmt.Errorf("no node answers at listen.ops; start the node, or name its configuration file with --config: %w", err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxOpsAnswer))
	if err != nil {
		return err
	}
	if resp.StatusCode == http.StatusNotFound && !strings.HasPrefix(path, "/cluster") {
		return ErrUnknownCommand
	}
	if resp.StatusCode == http.StatusNotFound {
		return errors.New("the node is not part of a cluster: cluster.label is not set in its configuration")
	}
	if resp.StatusCode == http.StatusBadRequest && bytes.Contains(b, []byte("HTTP request to an HTTPS server")) {
		return errNeedsCertificate
	}
	if resp.StatusCode == http.StatusMultipleChoices { // the list of versions, which an Image API sends for unknown paths
		return fmt.Errorf("%s is an Image API; use the address in listen.ops, by default port 9294", req.URL.Host)
	}
	if resp.StatusCode != http.StatusOK {
		return errors.New(strings.TrimSpace(string(b)))
	}
	return json.Unmarshal(b, into)
}
