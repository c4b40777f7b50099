package testenv

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// S3Server is a real S3 server: versitygw, which stores each bucket as a folder.
type S3Server struct {
	URL            string
	Access, Secret string
	Data           string // contains a folder for each bucket, with a file for each object

	p     *process
	start func()
}

// Versitygw returns the S3 server of the test process.
var Versitygw = shared(func(t testing.TB) *S3Server { return newVersitygw(t, t.TempDir(), nil) })

// NewVersitygw starts a server for a single test.
func NewVersitygw(t testing.TB) *S3Server {
	t.Helper()
	return newVersitygw(t, t.TempDir(), nil)
}

// VersitygwIn starts a server for a single test, with its files in a folder.
func VersitygwIn(t testing.TB, dir string) *S3Server {
	t.Helper()
	return newVersitygw(t, dir, nil)
}

// VersitygwTLS starts a server with TLS for a single test. cert and key are PEM files for 127.0.0.1.
// Its buckets can have versions and Object Lock.
func VersitygwTLS(t testing.TB, cert, key string) *S3Server {
	t.Helper()
	s := newVersitygw(t, t.TempDir(), withVersions(t), "--cert", cert, "--key", key)
	s.URL = strings.Replace(s.URL, "http", "https", 1)
	return s
}

// VersitygwWithVersions is NewVersitygw for buckets with versions.
func VersitygwWithVersions(t testing.TB) *S3Server {
	t.Helper()
	return newVersitygw(t, t.TempDir(), withVersions(t))
}

func withVersions(t testing.TB) []string { return []string{"VGW_VERSIONING_DIR=" + t.TempDir()} }

func newVersitygw(t testing.TB, dir string, env []string, flags ...string) *S3Server {
	t.Helper()
	addr := FreeAddress(t)
	s := &S3Server{URL: "http://" + addr, Access: "IMGACCESS", Secret: "IMGSECRET/with/slashes", Data: filepath.Join(dir, "data")}
	for _, d := range []string{s.Data, filepath.Join(dir, "iam")} {
		check(t, os.Mkdir(d, 0o700))
	}
	s.start = func() {
		args := append([]string{
			"--port", addr, "--access", s.Access, "--secret", s.Secret, "--region", "us-east-1",
			"--quiet", "--keep-alive", "--iam-dir", filepath.Join(dir, "iam"),
		}, flags...)
		s.p = launch(t, filepath.Join(dir, "versitygw.log"), env, "versitygw", append(args, "posix", s.Data)...)
		check(t, s.p.waitForPort(addr))
	}
	t.Cleanup(func() { s.p.stop(syscall.SIGTERM) })
	s.start()
	return s
}

// ChangeSecret restarts a server of NewVersitygw with another secret key.
func (s *S3Server) ChangeSecret(t testing.TB, secret string) {
	t.Helper()
	s.p.stop(syscall.SIGTERM)
	s.Secret = secret
	s.start()
}
