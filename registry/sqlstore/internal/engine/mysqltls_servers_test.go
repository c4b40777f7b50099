//go:build servers

package engine_test

import (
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
			dsn, handshakes := startProxyWithoutTLS(t, testenv.MariaDB(t), hangs)
			db := checkFallback(t, dsn)
			const connections = 8
			for range connections {
				db.Pool.CloseIdle()
				testkit.Must(t, db.Ping(t.Context()))
			}
			if n := handshakes.Load(); n == 0 || n > connections/2 {
				t.Errorf("%d failed handshakes", n)
			}
		})
	}
}

// startProxyWithoutTLS passes the server's offer of TLS on, and stops at the client's request for it.
func startProxyWithoutTLS(t *testing.T, dsn string, hangs bool) (proxied string, handshakes *atomic.Int32) {
	u, err := url.Parse(dsn)
	testkit.Must(t, err)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	var work sync.WaitGroup
	t.Cleanup(func() { ln.Close(); work.Wait() })
	handshakes = new(atomic.Int32)
	serve := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", u.Host)
		if err != nil {
			return
		}
		defer server.Close()
		work.Go(func() { io.Copy(client, server) })
		header := make([]byte, 4)
		if _, err := io.ReadFull(client, header); err != nil {
			return
		}
		if header[0] != 32 || header[1] != 0 { // a login is longer than the request for TLS
			server.Write(header)
			io.Copy(server, client)
			return
		}
		if handshakes.Add(1); hangs {
			io.Copy(io.Discard, client)
		}
	}
	work.Go(func() {
		for client, err := ln.Accept(); !errors.Is(err, net.ErrClosed); client, err = ln.Accept() {
			work.Go(func() { serve(client) })
		}
	})
	return strings.Replace(dsn, u.Host, ln.Addr().String(), 1), handshakes
}
