package opsapi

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
	"strings"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/registry/base/pemfile"
)

// These constants limit a call of the operator API.
const (
	opsCallTime = 30 * time.Second
	// maxOpsAnswer is enough for a list of 10,000 images with parts on 100 nodes.
	maxOpsAnswer = 128 << 20
)

// ErrUnknownCommand is the answer of an earlier version, or of the other kind of node.
var ErrUnknownCommand = errors.New("the version or the kind of the node does not support this command")

// Refusal is the answer of a running node that does not serve the caller. Its text says how to get access.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// Credentials are the PEM files for the operator API of a node on another machine.
type Credentials struct {
	CA         string // of the node's certificate; "": the CAs of the system
	Cert, Key  string // of the client
	ServerName string // in the node's certificate; "": the host of the address
}

// Client calls the operator API of a node.
type Client struct {
	base string
	http http.Client
	at   string // the address that the operator has named; "": that of the configuration
}

// NewClient returns a client for the node that runs with this configuration.
func NewClient(c config.Config, files Credentials) (*Client, error) {
	if path, ok := c.OpsSocket(); ok {
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", path)
		}
		return &Client{base: "http://node", http: http.Client{Transport: &http.Transport{DialContext: dial}}}, nil
	}
	if c.Listen.OpsTLS.ClientCA != "" {
		return newTLSOpsClient(c.Listen.Ops, files)
	}
	return &Client{base: "http://" + c.Listen.Ops, http: http.Client{Transport: &http.Transport{}}}, nil
}

// NewRemoteClient returns a client for the node at this address. Without credentials, the address must be on
// loopback, like the end of an SSH tunnel. All other connections use TLS.
func NewRemoteClient(address string, files Credentials) (*Client, error) {
	if _, _, err := net.SplitHostPort(address); err != nil && files == (Credentials{}) {
		return nil, errors.New("--at must have the form HOST:PORT, such as 127.0.0.1:9294")
	}
	//mutate:replace TestEndOfTunnelNeedsNoCertificate && config.IsLoopback(address) =>
	if files == (Credentials{}) && config.IsLoopback(address) {
		return &Client{base: "http://" + address, http: http.Client{Transport: &http.Transport{}}, at: address}, nil
	}
	c, err := newTLSOpsClient(address, files)
	if err == nil {
		c.at = address
	}
	return c, err
}

var errNeedsCertificate = errors.New("this node requires a client certificate; set --client-cert and --client-key")

func newTLSOpsClient(address string, files Credentials) (*Client, error) {
	if files.Cert == "" || files.Key == "" {
		return nil, errNeedsCertificate
	}
	t, err := pemfile.ClientTLS(files.CA, files.Cert, files.Key)
	if err != nil {
		return nil, err
	}
	t.ServerName = files.ServerName
	return &Client{base: "https://" + address, http: http.Client{Transport: &http.Transport{TLSClientConfig: t}}}, nil
}

// Close closes the connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// call sends a request and decodes the response.
func (c *Client) call(ctx context.Context, method, path string, body, into any) error {
	return c.callWithin(ctx, opsCallTime, method, path, body, into)
}

func (c *Client) callWithin(ctx context.Context, limit time.Duration, method, path string, body, into any) error {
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
	if resp.StatusCode == http.StatusForbidden {
		return Refusal(bytes.TrimSpace(b))
	}
	if resp.StatusCode != http.StatusOK {
		return errors.New(strings.TrimSpace(string(b)))
	}
	return json.Unmarshal(b, into)
}
