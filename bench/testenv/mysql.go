package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
)

// MySQLServer is a server of Oracle's MySQL, in the version that .ci/deps installs.
type MySQLServer struct {
	server *sqlServer
	args   []string
}

// sharedMySQL returns the server of the test process.
var sharedMySQL = shared(func(t testing.TB) *MySQLServer { return StartMySQL(t, "--skip-log-bin") })

// MySQL returns the URL of a new, empty database on the MySQL server of the test process. The database is deleted at the
// end of the test.
func MySQL(t testing.TB) (dsn string) {
	t.Helper()
	s := sharedMySQL(t).server
	return s.url(s.newDatabase(t))
}

// StartMySQL starts a server for one test, which may change the server's settings. args are further options of mysqld.
func StartMySQL(t testing.TB, args ...string) *MySQLServer {
	t.Helper()
	s := launchMySQL(t, args...)
	check(t, s.server.waitUntilReady())
	return s
}

// Database creates an empty database and returns its URL. The database ends with the server.
func (s *MySQLServer) Database(t testing.TB) (dsn string) {
	t.Helper()
	return s.server.url(s.server.createDatabase(t))
}

// Exec runs statements as root, each in its own session.
func (s *MySQLServer) Exec(t testing.TB, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		check(t, s.server.exec(statement))
	}
}

// Number returns the result of a query, which runs as root.
func (s *MySQLServer) Number(t testing.TB, query string) int {
	t.Helper()
	text, err := s.server.value(query)
	check(t, err)
	n, err := strconv.Atoi(text)
	check(t, err)
	return n
}

// Pause simulates a server that hangs or is cut off, until resume is called.
func (s *MySQLServer) Pause(t testing.TB) (resume func()) {
	t.Helper()
	return s.server.pause(t)
}

// Socket returns the path of the server's Unix socket.
func (s *MySQLServer) Socket() string { return s.server.socket() }

// Kill simulates a crash.
func (s *MySQLServer) Kill() { s.server.p.stop(syscall.SIGKILL) }

// mysqlTemplate returns the data folder of a new server with the user glimpse. A copy is much faster than an initialization.
var mysqlTemplate = shared(func(t testing.TB) string {
	s := &sqlServer{dir: t.TempDir()}
	script := filepath.Join(s.dir, "init.sql")
	writeFile(t, script, "CREATE USER glimpse@'%' IDENTIFIED BY 'glimpse';\nGRANT ALL ON *.* TO glimpse@'%' WITH GRANT OPTION;\n")
	Run(t, nil, mysqld(t), append(mysqlOptions(t, s), "--initialize-insecure", "--init-file="+script)...)
	data := filepath.Join(s.dir, "data")
	check(t, os.Remove(filepath.Join(data, "auto.cnf"))) // each server needs its own UUID
	return data
})

func mysqld(t testing.TB) string {
	t.Helper()
	return CachedFile(t, "mysql/bin/mysqld")
}

// mysqlOptions make a server small and fast. Its files survive a crash of the process, but not of the machine.
func mysqlOptions(t testing.TB, s *sqlServer) []string {
	t.Helper()
	args := []string{
		"--no-defaults", "--basedir=" + filepath.Dir(filepath.Dir(mysqld(t))), "--datadir=" + filepath.Join(s.dir, "data"), s.makeTempFolder(t),
		"--innodb-buffer-pool-size=64M", "--innodb-redo-log-capacity=16M", "--innodb-log-buffer-size=8M", "--skip-innodb-doublewrite",
		"--innodb-flush-method=nosync", "--innodb-flush-log-at-trx-commit=2", "--sync-binlog=0", "--skip-innodb-use-native-aio",
		"--innodb-log-writer-threads=OFF", "--innodb-file-per-table=OFF",
	}
	if os.Geteuid() == 0 {
		args = append(args, "--user=root") // the server's own account could not read the user's cache folder
	}
	return args
}

// launchMySQL starts a server without waiting for it. The server is killed at the end of the test.
func launchMySQL(t testing.TB, args ...string) *MySQLServer {
	t.Helper()
	template := mysqlTemplate(t)
	port, err := FreePort()
	check(t, err)
	// The name of a test can make its folder too long for a socket.
	dir, err := os.MkdirTemp("", "glimpse-mysql-")
	check(t, err)
	s := &MySQLServer{server: &sqlServer{dir: dir, port: port}, args: args}
	t.Cleanup(func() {
		s.Kill()
		check(t, os.RemoveAll(dir))
	})
	Run(t, nil, "cp", "-a", template, filepath.Join(dir, "data"))
	s.launch(t)
	return s
}

func (s *MySQLServer) launch(t testing.TB) {
	t.Helper()
	args := slices.Concat(mysqlOptions(t, s.server), []string{
		"--socket=" + s.Socket(), "--port=" + strconv.Itoa(s.server.port), "--bind-address=127.0.0.1", "--skip-name-resolve", "--loose-mysqlx=OFF",
		"--max-connections=300", "--sql-require-primary-key=ON", // as InnoDB Cluster and many hosted servers demand
	}, s.args)
	s.server.p = launchCommand(t, filepath.Join(s.server.dir, "log"), exec.Command(mysqld(t), args...))
}
