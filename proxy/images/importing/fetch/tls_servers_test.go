//go:build servers

package fetch

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// renegotiatingServer asks for an optional client certificate after each request.
const renegotiatingServer = `
const [, key, cert, address] = process.argv, read = require("fs").readFileSync
require("https").createServer({key: read(key), cert: read(cert), maxVersion: "TLSv1.2"}, (request, response) => {
	request.socket.renegotiate({requestCert: true, rejectUnauthorized: false}, err => response.end(err ? "" : "data"))
}).listen(address.split(":")[1], "127.0.0.1")`

// Go can neither issue such a certificate nor renegotiate as a server.
func TestServerMayRenegotiateAndHaveNegativeSerialNumber(t *testing.T) {
	testenv.Need(t, "openssl")
	testenv.NeedNodeJS(t)
	key, address := filepath.Join(t.TempDir(), "key"), testenv.FreeAddress(t)
	certificate := []byte(testenv.Run(t, nil, "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes",
		"-keyout", key, "-subj", "/CN=server", "-addext", "subjectAltName=IP:127.0.0.1", "-set_serial", "-7"))
	server := exec.CommandContext(t.Context(), "node", "-e", renegotiatingServer,
		key, testkit.TempFile(t, certificate), address)
	testkit.Must(t, server.Start())
	t.Cleanup(func() { server.Wait() })
	testkit.Eventually(t, func() (bool, string) {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil, fmt.Sprint(err)
	})
	url := "https://" + address
	for _, c := range clientsTrusting(t, certificate) {
		if page, err := read(t, c, url); string(page) != "data" {
			t.Errorf("%s, %v", page, err)
		}
	}
	if _, err := read(t, newClient(t, Limits{}), url); checkError(err, "certificate") != "" {
		t.Errorf("without the CA: %v", err)
	}
}
