//go:build servers

package engine_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/dial"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/sqltest"
)

func TestRefusedAccountIsAnOutage(t *testing.T) {
	dbtest.RunOnServers(t, testRefusedAccountIsAnOutage)
}

func testRefusedAccountIsAnOutage(t *testing.T, url string) {
	var proxy lossyProxy
	dsn, name := proxy.start(t, dbtest.OrdinaryUser(t, url)), url[strings.LastIndex(url, "/")+1:]
	proxy.hidesOffer.Store(true) // so the proxy can count the logins
	admin, db := sqltest.Open(t, sqlstore.Config{URL: url}), sqltest.Open(t, sqlstore.Config{URL: dsn})
	db.Pool.StopProbes()
	run := func(script string) {
		dbtest.ExecAll(t, admin.Pool, strings.Split(strings.ReplaceAll(script, "NAME", name), ";")...)
	}
	const password = "ALTER USER NAME IDENTIFIED BY 'secret'"
	faults := [][2]string{
		{"ALTER USER NAME IDENTIFIED BY 'other'", password},
		{"ALTER USER NAME ACCOUNT LOCK", "ALTER USER NAME ACCOUNT UNLOCK"},
		{"ALTER USER NAME PASSWORD EXPIRE", password},
		{"ALTER USER NAME REQUIRE SSL", "ALTER USER NAME REQUIRE NONE"},
		{"REVOKE ALL ON NAME.* FROM NAME", "GRANT ALL ON NAME.* TO NAME"},
	}
	var isMySQL bool
	testkit.Must(t, admin.Pool.QueryRow("SELECT VERSION() NOT LIKE '%MariaDB%'").Scan(&isMySQL))
	if isMySQL { // an account of MySQL 8.0 after the upgrade of its server
		faults = append(faults, [2]string{
			"UPDATE mysql.user SET plugin = 'mysql_native_password', authentication_string = '' WHERE user = 'NAME';" +
				"FLUSH PRIVILEGES",
			"ALTER USER NAME IDENTIFIED WITH caching_sha2_password BY 'secret'",
		})
	}
	for _, fault := range faults {
		run(fault[0])
		db.Pool.CloseIdle()
		proxy.plainLogins.Store(0)
		start := time.Now()
		for range 20 {
			if err := db.Ping(t.Context()); !errors.As(err, new(*registry.DatabaseOutage)) || sqlstore.IsAbsent(err) {
				t.Fatalf("%s: %v", fault[0], err)
			}
		}
		if n := int(proxy.plainLogins.Load()); n == 0 || n > 1+int(time.Since(start)/(5*time.Second)) {
			t.Errorf("%s: %d logins", fault[0], n)
		}
		run(fault[1])
		db.EndLoginPause()
		testkit.Must(t, db.Ping(t.Context()))
	}
}

// ProxySQL accepts its client, and passes the server's refusal on as the answer to a statement.
func TestRefusalBehindProxyIsAnOutage(t *testing.T) {
	proxy, dsn := dbtest.NewDatabaseProxy(t, testenv.MariaDB(t))
	proxy.Away.Store(4151)
	_, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: dsn})
	if !errors.As(err, new(*registry.DatabaseOutage)) || sqlstore.IsAbsent(err) {
		t.Error(err)
	}
}

func TestUntrustedCertificateIsAnOutage(t *testing.T) {
	otherCA, _ := testenv.Certificate(t)
	_, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: testenv.MariaDB(t) + "?ssl_ca=" + otherCA})
	if !errors.As(err, new(*registry.DatabaseOutage)) || sqlstore.IsAbsent(err) ||
		dial.Explain(err) != dial.BadCertificate {
		t.Error(err)
	}
}
