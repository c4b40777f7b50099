//go:build servers

package s3

import (
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
)

func TestReadResumesAfterBrokenConnections(t *testing.T) {
	c := startGateway(t)
	data := backendtest.MakeData(4 << 20)
	at := backendtest.PutObject(t, openStore(t, c), "k", data, -1)
	_, host, _ := strings.Cut(c.Endpoint, "://")
	c.Endpoint = "http://" + backendtest.StartCuttingProxy(t, host, 1<<20)
	s := openStore(t, c)
	_, host, _ = strings.Cut(c.Endpoint, "://")
	_, path, _ := strings.Cut(at.Reveal(), "@")
	_, path, _ = strings.Cut(path, "/")
	backendtest.CheckReadResumes(t, s, backends.NewLocator("s3://"+host+"/"+path).AsOwn(), data)
}
