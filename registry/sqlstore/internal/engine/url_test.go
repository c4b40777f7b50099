package engine

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestSQLAlchemyURLs(t *testing.T) {
	for raw, want := range map[string]address{
		"mysql+pymysql://glance:p%40ss%2Fword@db.example.org/glance?charset=utf8":         {triesTLS: true, network: "tcp", addr: "db.example.org:3306", user: "glance", password: "p@ss/word", database: "glance"},
		"mysql+mysqldb://glance:a:b/c?d#e%zz@10.0.0.1:3307/glance?read_timeout=60":        {triesTLS: true, network: "tcp", addr: "10.0.0.1:3307", user: "glance", password: "a:b/c?d#e%zz", database: "glance"},
		"mysql://glance:5%x%401%@10.0.0.1/glance":                                         {triesTLS: true, network: "tcp", addr: "10.0.0.1:3306", user: "glance", password: "5%x@1%", database: "glance"},
		"mysql+mysqlconnector://glance@[fd00::1]:3307/glance?use_unicode=1":               {triesTLS: true, network: "tcp", addr: "[fd00::1]:3307", user: "glance", database: "glance"},
		"mariadb+pymysql://glance:x+y@/glance?unix_socket=/run/mysqld/s.sock":             {network: "unix", addr: "/run/mysqld/s.sock", user: "glance", password: "x+y", database: "glance"},
		"mysql://glance:x@h:3306/glance?collation=utf8mb4_bin&timeout=3s&charset=utf8mb4": {triesTLS: true, network: "tcp", addr: "h:3306", user: "glance", password: "x", database: "glance", args: "collation=utf8mb4_bin&timeout=3s"},
		"sqlite:///glance.sqlite":           {path: "glance.sqlite"},
		"sqlite:////var/lib/glance.sqlite":  {path: "/var/lib/glance.sqlite"},
		"sqlite:/var/lib/glimpse/reg?istry": {path: "/var/lib/glimpse/reg?istry"},
		"sqlite:registry.db":                {path: "registry.db"},
	} {
		if _, got, err := parseURL(raw); err != nil || got != want {
			t.Errorf("%s: %+v %v, want %+v", raw, got, err, want)
		}
	}
}

func TestErrorNamesUnsupportedParameter(t *testing.T) {
	empty := filepath.Join(t.TempDir(), "ca.pem")
	testkit.Must(t, os.WriteFile(empty, nil, 0o600))
	for args, want := range map[string]string{
		"read_default_file=/etc/my.cnf": "read_default_file",
		"ssl_capath=/etc/ssl":           "ssl_capath",
		"sql_mode=TRADITIONAL":          "sql_mode",
		"charset=latin1":                "charset",
		"ssl_ca=/no/such/file":          "/no/such/file",
		"ssl_ca=" + empty:               "contains no certificate",
		"ssl_cert=/no/such/file":        "ssl_cert",
		"ssl_verify_cert=perhaps":       "ssl_verify_cert",
		"ssl_mode=SOME":                 "VERIFY_CA",
		"unexpected@s3cret=1":           "the database URL must be",
	} {
		err := CheckURL("mysql+pymysql://glance:s3cret@h/glance?" + args)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}
