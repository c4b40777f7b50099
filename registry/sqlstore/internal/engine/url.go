package engine

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"glimpse/registry/base/pemfile"
	"glimpse/registry/image"

	"github.com/go-sql-driver/mysql"
)

// address is a parsed URL.
type address struct {
	path                           string // SQLite
	network, addr                  string // MySQL
	user, password, database, args string
	tls                            *tls.Config            // nil: args decide
	triesTLS                       bool                   // the URL says nothing about TLS; see optionalTLS
	hadTLS                         *atomic.Bool           // a handshake has succeeded; all connections of a Pool share it
	monitor                        *serverMonitor         // of the pool that opens the address; may be nil
	newLogin                       *atomic.Pointer[login] // replaces user and password; nil, or without a value: they count
	pause                          *loginPause            // all connections of a Pool share it
	setup                          string                 // script for each new connection
}

// errURL contains no part of the URL, because any part may contain the password.
var errURL = errors.New("the database URL must be sqlite:PATH, mysql://user:password@host:port/database, or the connection of a glance-api.conf")

// CheckURL returns an error if Open does not accept the URL or its certificates.
func CheckURL(raw string) error {
	_, _, err := parseURL(raw)
	return err
}

// SQLitePath returns the path in sqlite:PATH, or SQLAlchemy's sqlite:///relative/path and sqlite:////absolute/path.
func SQLitePath(raw string) (path string, ok bool) {
	path, ok = strings.CutPrefix(raw, "sqlite:")
	if rest, found := strings.CutPrefix(path, "///"); found {
		path = rest
	}
	return path, ok && path != "" && !strings.HasPrefix(path, "//")
}

// serverURL splits a URL as SQLAlchemy does. In a password, only @ must be written as %40.
var serverURL = regexp.MustCompile(`^(?:mysql|mariadb)(?:\+\w+)?://(?:([^:/]*)(?::([^@]*))?@)?(\[[^/?\]]+\]|[^/:?]*)(?::(\d*))?/([^?]+)(?:\?(.*))?$`)

func parseURL(raw string) (Dialect, address, error) {
	if path, ok := SQLitePath(raw); ok {
		return sqlite{}, address{path: path}, nil
	}
	m := serverURL.FindStringSubmatch(raw)
	if m == nil {
		return nil, address{}, errURL
	}
	args, err := url.ParseQuery(m[6])
	if err != nil {
		return nil, address{}, errURL
	}
	a := address{
		network: "tcp", addr: net.JoinHostPort(cmp.Or(strings.Trim(m[3], "[]"), "127.0.0.1"), cmp.Or(m[4], "3306")),
		user: image.Unescape(m[1]), password: image.Unescape(m[2]), database: strings.Trim(m[5], "/"),
	}
	if socket := args.Get("unix_socket"); socket != "" {
		a.network, a.addr = "unix", socket
	}
	var disabled bool
	if a.tls, disabled, err = parseTLS(args); err != nil {
		return nil, address{}, err
	}
	a.triesTLS = a.network == "tcp" && a.tls == nil && !disabled && args.Get("tls") == ""
	a.args, err = driverArgs(args)
	return mysqlDialect{}, a, err
}

// Parameters of SQLAlchemy's drivers for MySQL. parseTLS handles the others.
var (
	// These only affect Python, or Glimpse sets its own values.
	ignoredParams = []string{
		"unix_socket", "charset", "connect_timeout", "read_timeout", "write_timeout",
		"use_unicode", "binary_prefix", "local_infile", "autocommit",
	}
	optionFiles = []string{"read_default_file", "read_default_group"}
	paramName   = regexp.MustCompile(`^[A-Za-z_]{1,32}$`)
)

// driverArgs returns the parameters for the driver, which would use unknown ones as session variables.
func driverArgs(args url.Values) (string, error) {
	if c := args.Get("charset"); c != "" && !strings.HasPrefix(c, "utf8") {
		return "", errors.New("charset: only utf8 and utf8mb4 are supported")
	}
	for name := range args {
		switch {
		case slices.Contains(ignoredParams, name):
			args.Del(name)
		case slices.Contains(optionFiles, name):
			return "", fmt.Errorf("%s is not supported: copy user, password, host and the paths of the certificates from the option file into the URL", name)
		}
	}
	cfg, err := mysql.ParseDSN("/?" + args.Encode())
	if err != nil {
		return "", errURL
	}
	for name := range cfg.Params {
		if !paramName.MatchString(name) { // it may be a part of the password
			return "", errURL
		}
		return "", fmt.Errorf("the URL has the unknown parameter %s; docs/configuration.md lists the supported ones", name)
	}
	return args.Encode(), nil
}

// sslModes translates the values of ssl_mode into the other parameters.
var sslModes = map[string]url.Values{
	"DISABLED":        {"ssl_disabled": {"true"}},
	"PREFERRED":       {"tls": {"preferred"}},
	"REQUIRED":        {"ssl_verify_cert": {"false"}},
	"VERIFY_CA":       {"ssl_verify_cert": {"true"}},
	"VERIFY_IDENTITY": {"ssl_verify_identity": {"true"}},
}

// prefersTLS reports whether connections are plain if the server does not offer TLS.
func (a address) prefersTLS() bool {
	cfg, err := mysql.ParseDSN("/?" + a.args)
	return err == nil && a.network == "tcp" && a.tls == nil && cfg.AllowFallbackToPlaintext
}

// parseTLS takes the TLS parameters out of args. As in glance-api.conf, ssl_ca alone verifies the certificate and the
// host name, ssl_verify_cert the certificate, and ssl_verify_identity both.
func parseTLS(args url.Values) (_ *tls.Config, disabled bool, _ error) {
	take := func(name string) string {
		defer args.Del(name)
		return args.Get(name)
	}
	if mode := take("ssl_mode"); mode != "" {
		m, ok := sslModes[strings.ToUpper(mode)]
		if !ok {
			return nil, false, errors.New("ssl_mode must be DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY")
		}
		maps.Copy(args, m)
	}
	flag := func(name string) (is, given bool, err error) {
		switch v := strings.ToLower(take(name)); v {
		case "":
			return false, false, nil
		case "1", "true", "yes", "on":
			return true, true, nil
		case "0", "false", "no", "off":
			return false, true, nil
		}
		return false, false, fmt.Errorf("%s must be true or false", name)
	}
	ca, cert, key := take("ssl_ca"), take("ssl_cert"), take("ssl_key")
	disabled, _, err1 := flag("ssl_disabled")
	chain, chainGiven, err2 := flag("ssl_verify_cert")
	identity, identityGiven, err3 := flag("ssl_verify_identity")
	hostname, hostnameGiven, err4 := flag("ssl_check_hostname")
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return nil, false, err
	}
	if disabled || ca == "" && cert == "" && key == "" && !chainGiven && !identityGiven && !hostname {
		return nil, disabled, nil
	}
	// The result replaces the TLS settings of the driver. As in the driver, tls=true asks for all checks.
	driver, _ := mysql.ParseDSN("/?tls=" + url.QueryEscape(cmp.Or(args.Get("tls"), "false"))) // driverArgs reports errors
	verify := ca != "" || driver != nil && driver.TLSConfig == "true"
	if !chainGiven {
		chain = verify || identity
	}
	if !identityGiven {
		identity = verify && !chainGiven
		if hostnameGiven {
			identity = hostname
		}
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != "" {
		c.RootCAs = x509.NewCertPool()
		if err := pemfile.ReadCertificates(c.RootCAs, ca); err != nil {
			return nil, false, fmt.Errorf("ssl_ca: %w", err)
		}
	}
	if cert != "" || key != "" {
		pair, err := pemfile.ReadKeyPair(cert, cmp.Or(key, cert))
		if err != nil {
			return nil, false, fmt.Errorf("ssl_cert and ssl_key: %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	if !identity {
		c.InsecureSkipVerify = true // the default verification includes the host name
		//mutate:false TestTLSWithPrivateCA
		if chain {
			c.VerifyConnection = func(s tls.ConnectionState) error { return verifyChain(c.RootCAs, s) }
		}
	}
	return c, false, nil
}

// verifyChain verifies the server's certificate, but not the host name.
func verifyChain(roots *x509.CertPool, s tls.ConnectionState) error {
	o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, c := range s.PeerCertificates[1:] {
		o.Intermediates.AddCert(c)
	}
	if _, err := s.PeerCertificates[0].Verify(o); err != nil {
		return &tls.CertificateVerificationError{Err: err}
	}
	return nil
}
