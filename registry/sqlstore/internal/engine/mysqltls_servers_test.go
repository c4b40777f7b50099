//go:build servers

package engine_test

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/sqltest"
)

func usesTLS(t *testing.T, db *sqltest.Parts) bool {
	t.Helper()
	var cipher string
	testkit.Must(t, db.Pool.QueryRow("SHOW STATUS LIKE 'Ssl_cipher'").Scan(new(string), &cipher))
	return cipher != ""
}

// checkFallback is for a server that offers TLS, but can't complete a handshake.
func checkFallback(t *testing.T, dsn string, demanding ...string) *sqltest.Parts {
	t.Helper()
	var log testkit.Log
	db := sqltest.Open(t, sqlstore.Config{URL: dsn, Log: slog.New(slog.NewTextHandler(&log, nil))})
	if usesTLS(t, db) || strings.Contains(log.String(), "TLS") {
		t.Errorf("no silent fallback: %s", &log)
	}
	for _, parameters := range demanding {
		if db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: dsn + "?" + parameters}); err == nil {
			t.Errorf("%s has fallen back: %v", parameters, db.Close())
		}
	}
	return db
}

func TestTLSOfMySQL(t *testing.T) {
	t.Parallel()
	server := testenv.StartMySQL(t, "--skip-log-bin", "--require-secure-transport=ON")
	dsn := server.Database(t)
	if !usesTLS(t, sqltest.Open(t, sqlstore.Config{URL: dsn})) {
		t.Error("a URL without parameters has no TLS")
	}
	if usesTLS(t, sqltest.Open(t, sqlstore.Config{URL: dsn + "?unix_socket=" + server.Socket()})) {
		t.Error("the socket has TLS")
	}
	if _, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: dsn + "?ssl_mode=DISABLED"}); !engine.HasNumber(err, 3159) {
		t.Errorf("DISABLED: %v", err)
	}

	// Go has no cipher with DHE.
	server.Exec(t, "SET GLOBAL tls_version = 'TLSv1.2', ssl_cipher = 'DHE-RSA-AES128-GCM-SHA256'", "ALTER INSTANCE RELOAD TLS")
	if _, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: dsn}); err == nil || !strings.Contains(err.Error(), "handshake failure") {
		t.Errorf("the error does not name the failure of TLS: %v", err)
	}
	server.Exec(t, "SET GLOBAL require_secure_transport = OFF")
	checkFallback(t, dsn, "ssl_mode=REQUIRED", "ssl_verify_cert=false", "tls=skip-verify")
}

func TestProxyThatDropsTLS(t *testing.T) {
	t.Parallel()
	for name, hangs := range map[string]bool{"closes": false, "hangs": true} {
		t.Run(name, func(t *testing.T) {
			proxy := &lossyProxy{hangs: hangs}
			proxy.loses.Store(true)
			db := checkFallback(t, proxy.start(t, testenv.MariaDB(t)))
			const connections = 8
			for range connections {
				db.Pool.CloseIdle()
				testkit.Must(t, db.Ping(t.Context()))
			}
			if n := proxy.lost.Load(); n == 0 || n > connections/2 {
				t.Errorf("%d failed handshakes", n)
			}
		})
	}
}

func TestLostHandshakesNeverEndTLS(t *testing.T) {
	t.Parallel()
	var proxy lossyProxy
	db := sqltest.Open(t, sqlstore.Config{URL: proxy.start(t, testenv.MariaDB(t))})
	proxy.loses.Store(true)
	testkit.WaitUntil(t, "the pool needs a new connection", func() bool {
		db.Pool.CloseIdle()
		err := db.Ping(t.Context())
		if err != nil && image.KindOf(err) != image.Unavailable {
			t.Errorf("a lost handshake is no outage: %v", err)
		}
		return err != nil || proxy.plainLogins.Load() > 0
	})
	awaitConnection := func(what string, withTLS bool) {
		testkit.WaitUntil(t, what, func() bool {
			db.Pool.CloseIdle()
			var cipher string
			err := db.Pool.QueryRow("SHOW STATUS LIKE 'Ssl_cipher'").Scan(new(string), &cipher)
			return err == nil && (cipher != "") == withTLS
		})
	}
	if n := proxy.plainLogins.Load(); n > 0 {
		t.Fatalf("%d logins in clear text", n)
	}
	proxy.loses.Store(false)
	awaitConnection("TLS works again", true)
	proxy.hidesOffer.Store(true)
	awaitConnection("a server without TLS is accepted", false)
}

// lossyProxy stands before a server with TLS.
type lossyProxy struct {
	loses             atomic.Bool // it passes the server's offer of TLS on, and stops at the client's request for it
	hangs             bool        // after that request, it keeps the connection open
	hidesOffer        atomic.Bool // the server looks like one without TLS
	lost, plainLogins atomic.Int32
}

// passGreeting forwards the first message of the server.
func (p *lossyProxy) passGreeting(client, server net.Conn) {
	header := make([]byte, 4)
	io.ReadFull(server, header)
	greeting := make([]byte, header[0])
	if _, err := io.ReadFull(server, greeting); err == nil && p.hidesOffer.Load() {
		const afterVersion, clientSSL = 15, 0x08 // the second byte of the capabilities
		greeting[bytes.IndexByte(greeting, 0)+afterVersion] &^= clientSSL
	}
	client.Write(append(header, greeting...))
}

// start returns the URL that leads through the proxy.
func (p *lossyProxy) start(t *testing.T, dsn string) string {
	u, err := url.Parse(dsn)
	testkit.Must(t, err)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	var work sync.WaitGroup
	t.Cleanup(func() { ln.Close(); work.Wait() })
	serve := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", u.Host)
		if err != nil {
			return
		}
		defer server.Close()
		work.Go(func() { p.passGreeting(client, server); io.Copy(client, server) })
		header := make([]byte, 4)
		if _, err := io.ReadFull(client, header); err != nil {
			return
		}
		isLogin := header[0] != 32 || header[1] != 0 // a login is longer than the request for TLS
		if isLogin {
			p.plainLogins.Add(1)
		}
		if isLogin || !p.loses.Load() {
			server.Write(header)
			io.Copy(server, client)
			return
		}
		if p.lost.Add(1); p.hangs {
			io.Copy(io.Discard, client)
		}
	}
	work.Go(func() {
		for client, err := ln.Accept(); !errors.Is(err, net.ErrClosed); client, err = ln.Accept() {
			work.Go(func() { serve(client) })
		}
	})
	return strings.Replace(dsn, u.Host, ln.Addr().String(), 1)
}
