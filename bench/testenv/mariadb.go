package testenv

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/go-sql-driver/mysql"
)

// mariaDB returns the server of the test process.
var mariaDB = shared(newMariaDB)

// MariaDB returns the URL of a new, empty database on the server of the test process:
// mysql://user:password@127.0.0.1:port/name. The database is deleted at the end of the test.
func MariaDB(t testing.TB) (dsn string) {
	t.Helper()
	s := mariaDB(t)
	return s.url(s.newDatabase(t))
}

// MariaDBCertificate returns the file of the server's self-signed certificate for 127.0.0.1.
func MariaDBCertificate(t testing.TB) string {
	t.Helper()
	return mariaDB(t).cert
}

// PauseMariaDB simulates a server that hangs: it accepts connections and never answers. The
// returned function ends the pause. No other test of the process can use the server during
// the pause.
func PauseMariaDB(t testing.TB) (resume func()) {
	t.Helper()
	return mariaDB(t).pause(t)
}

func (s *sqlServer) pause(t testing.TB) (resume func()) {
	t.Helper()
	check(t, s.p.cmd.Process.Signal(syscall.SIGSTOP))
	resume = sync.OnceFunc(func() { _ = s.p.cmd.Process.Signal(syscall.SIGCONT) })
	t.Cleanup(resume)
	return resume
}

const grantAll = "GRANT ALL ON *.* TO glimpse@'127.0.0.1' IDENTIFIED BY 'glimpse' WITH GRANT OPTION"

// sqlServer is a server of MariaDB or MySQL. Only install and start are specific to MariaDB.
type sqlServer struct {
	dir       string
	port      int
	cert      string // certificate file; "" without TLS
	p         *process
	databases atomic.Int64
}

func newMariaDB(t testing.TB) *sqlServer {
	s := newMariaDBServer(t)
	s.install(t)
	cert, key := Certificate(t)
	s.cert = cert
	if as := serverAccount(t); as != nil {
		check(t, os.Chown(cert, int(as.Uid), -1))
		check(t, os.Chown(key, int(as.Uid), -1))
	}
	s.start(t, "--ssl-cert="+cert, "--ssl-key="+key)
	check(t, s.waitUntilReady())
	check(t, s.exec(grantAll))
	return s
}

// newMariaDBServer returns a server without data. It is killed at the end of the test: nobody needs its data any more, so
// a clean shutdown would only take time.
func newMariaDBServer(t testing.TB) *sqlServer {
	t.Helper()
	Need(t, "mariadbd", "mariadb-install-db")
	port, err := FreePort()
	check(t, err)
	s := &sqlServer{dir: t.TempDir(), port: port}
	t.Cleanup(func() { s.p.stop(syscall.SIGKILL) })
	return s
}

// newDatabase creates an empty database, which is deleted at the end of the test.
func (s *sqlServer) newDatabase(t testing.TB) (name string) {
	t.Helper()
	name = s.createDatabase(t)
	t.Cleanup(func() {
		if err := s.exec("DROP DATABASE " + name); err != nil {
			t.Error(err)
		}
	})
	return name
}

func (s *sqlServer) createDatabase(t testing.TB) (name string) {
	t.Helper()
	name = "t" + strconv.FormatInt(s.databases.Add(1), 10)
	check(t, s.exec("CREATE DATABASE "+name+" CHARACTER SET utf8mb4"))
	return name
}

func (s *sqlServer) url(database string) string {
	return fmt.Sprintf("mysql://glimpse:glimpse@127.0.0.1:%d/%s", s.port, database)
}

// makeTempFolder creates a folder for the server's temporary tables and returns the argument for
// it. In a shared folder, a starting server deletes the temporary tables of the other
// servers.
func (s *sqlServer) makeTempFolder(t testing.TB) string {
	t.Helper()
	dir := filepath.Join(s.dir, "tmp")
	check(t, os.MkdirAll(dir, 0o755))
	check(t, os.Chmod(dir, 0o777))
	return "--tmpdir=" + dir
}

func (s *sqlServer) install(t testing.TB) {
	t.Helper()
	args := []string{
		"--no-defaults", "--datadir=" + filepath.Join(s.dir, "data"), s.makeTempFolder(t),
		"--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve", "--innodb-log-file-size=16M",
	}
	if os.Geteuid() == 0 {
		args = append(args, "--user=mysql") // MariaDB refuses to run as root by default
	}
	Run(t, nil, "mariadb-install-db", args...)
}

// serverAccount returns the user account for the server, because MariaDB refuses to run as root.
func serverAccount(t testing.TB) *syscall.Credential {
	t.Helper()
	if os.Geteuid() != 0 {
		return nil
	}
	u, err := user.Lookup("mysql")
	check(t, err)
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	check(t, err)
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	check(t, err)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

func (s *sqlServer) socket() string { return filepath.Join(s.dir, "data", "s.sock") }

// start starts the server with additional arguments.
func (s *sqlServer) start(t testing.TB, more ...string) {
	t.Helper()
	cmd := exec.Command(program(t, "mariadbd"), append([]string{
		"--no-defaults", "--datadir=" + filepath.Join(s.dir, "data"), s.makeTempFolder(t), "--socket=" + s.socket(),
		"--pid-file=" + filepath.Join(s.dir, "data", "pid"), "--port=" + strconv.Itoa(s.port), "--bind-address=127.0.0.1", "--skip-name-resolve",
		"--innodb-buffer-pool-size=64M", "--innodb-log-file-size=16M", "--performance-schema=0", "--max-connections=300",
		"--back-log=1024", // tests of many nodes connect all at once, and a full listen queue loses connections
		"--innodb-flush-log-at-trx-commit=2", "--sync-binlog=0",
	}, more...)...)
	// If the server changed its account itself, the kernel would not end it with this process.
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: serverAccount(t)}
	s.p = launchCommand(t, filepath.Join(s.dir, "log"), cmd)
}

func (s *sqlServer) waitUntilReady() error {
	return s.p.waitFor(func() error { return s.exec("DO 1") })
}

// exec runs a statement as root.
func (s *sqlServer) exec(query string) error {
	db, err := s.open()
	if err != nil {
		return err
	}
	defer db.Close()
	_, err = db.Exec(query)
	return err
}

// value returns the only column of the first row of a query, which runs as root.
func (s *sqlServer) value(query string) (value string, err error) {
	db, err := s.open()
	if err != nil {
		return "", err
	}
	defer db.Close()
	err = db.QueryRow(query).Scan(&value)
	return value, err
}

// open connects to the server's socket as root.
func (s *sqlServer) open() (*sql.DB, error) {
	cfg := mysql.NewConfig()
	cfg.User, cfg.Net, cfg.Addr = "root", "unix", s.socket()
	cfg.Logger = &mysql.NopLogger{}
	c, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, err
	}
	return sql.OpenDB(c), nil
}
