//go:build servers

package sqlstore

import (
	"fmt"
	"net/url"
	"sync"
	"testing"
	"time"

	"glimpse/registry/image"
)

// limitedServer returns the URL of a server that allows most connections, and a function that counts them.
func limitedServer(t *testing.T, dsn string, most int) (limited string, count func() int) {
	admin := openSyncedDB(t, Config{URL: dsn})
	u, err := url.Parse(dsn)
	if err != nil {
		t.Fatal(err)
	}
	name := u.Path[1:] // of the database, and of the new user
	for _, q := range []string{
		fmt.Sprintf("CREATE USER '%s'@'%%' IDENTIFIED BY 'secret' WITH MAX_USER_CONNECTIONS %d", name, most),
		"GRANT ALL ON `" + name + "`.* TO '" + name + "'@'%'",
	} {
		if _, err := admin.pool.ExecContext(t.Context(), q); err != nil {
			t.Fatal(err)
		}
	}
	u.User = url.UserPassword(name, "secret")
	return u.String(), func() (n int) {
		if err := admin.pool.QueryRowContext(t.Context(), "SELECT COUNT(*) FROM information_schema.processlist WHERE user = ?", name).Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	}
}

// The server allows fewer connections than the node may open.
func TestRequestsShareConnectionsOfFullServer(t *testing.T) {
	runOnServers(t, testRequestsShareConnectionsOfFullServer)
}

func testRequestsShareConnectionsOfFullServer(t *testing.T, url string) {
	dsn, _ := limitedServer(t, url, 3)
	db := openDB(t, Config{URL: dsn})
	var requests sync.WaitGroup
	for range 50 {
		requests.Go(func() {
			for range 5 {
				if _, err := db.Get(t.Context(), "4a5f2c1e-0000-4000-8000-000000000001"); image.KindOf(err) != image.NotFound {
					t.Error(err)
				}
			}
		})
	}
	requests.Wait()
	if most := db.pool.Stats().MaxOpenConnections; most > 3 {
		t.Errorf("the pool may have %d connections", most)
	}
}

// 100 nodes must fit into the 151 connections that MariaDB allows by default.
func TestIdleNodeNeedsOneConnection(t *testing.T) { runOnServers(t, testIdleNodeNeedsOneConnection) }

func testIdleNodeNeedsOneConnection(t *testing.T, url string) {
	dsn, count := limitedServer(t, url, 5)
	db := openDB(t, Config{URL: dsn})
	var requests sync.WaitGroup
	for range 4 {
		requests.Go(func() {
			if _, err := db.pool.ExecContext(t.Context(), "SELECT SLEEP(0.1)"); err != nil {
				t.Error(err)
			}
		})
	}
	requests.Wait()
	for before := db.monitor.received.Load(); db.monitor.received.Load() == before; { // until the next probe
		time.Sleep(10 * time.Millisecond)
	}
	if n := count(); n != 1 {
		t.Errorf("%d connections", n)
	}
}

func TestNodeWaitsForFirstConnection(t *testing.T) { runOnServers(t, testNodeWaitsForFirstConnection) }

func testNodeWaitsForFirstConnection(t *testing.T, url string) {
	dsn, _ := limitedServer(t, url, 1)
	other := openDB(t, Config{URL: dsn})
	closed := make(chan error, 1)
	time.AfterFunc(100*time.Millisecond, func() { closed <- other.Close() })
	db := openDB(t, Config{URL: dsn})
	if _, err := db.Get(t.Context(), "4a5f2c1e-0000-4000-8000-000000000001"); image.KindOf(err) != image.NotFound {
		t.Error(err)
	}
	if err := <-closed; err != nil {
		t.Error(err)
	}
}
