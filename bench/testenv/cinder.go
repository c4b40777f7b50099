package testenv

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"uuid"
)

// CinderStandIn answers the requests of Glance's cinder store, because a real Cinder needs a storage array or LVM. Its
// volumes are files. As in Cinder, a volume without multiattach has one attachment at a time.
type CinderStandIn struct {
	dir string

	mu                sync.Mutex
	volumes           map[string]*cinderVolume
	attachments       map[string]*cinderVolume
	attached, refused int           // requests for attachments
	released          chan struct{} // attachments get their device when it is closed
}

type cinderVolume struct {
	ID          string            `json:"id"`
	Size        int64             `json:"size"` // GiB
	Status      string            `json:"status"`
	Metadata    map[string]string `json:"metadata"`
	Multiattach bool              `json:"multiattach"`
}

// glanceForCinder is glance-api with the real driver, cinderclient and os-brick. It omits the search for the address and the
// initiators of this machine, which asks DNS and runs sudo. It also does not wait until a file has the size of its volume.
const glanceForCinder = `from glance.cmd.api import main
from glance_store._drivers import cinder
cinder.connector.get_connector_properties = lambda *args, **more: {}
cinder.Store._get_host_ip = lambda *args: "127.0.0.1"
cinder.Store._wait_resize_device = lambda *args: None
main()
`

const cinderStoreConf = `[DEFAULT]
enabled_backends = volumes:cinder
[glance_store]
default_backend = volumes
[volumes]
cinder_endpoint_template = %s/v3
`

// GlanceWithCinder starts InstalledGlance with a store of the type cinder. This store needs the token of a Keystone, which
// further must configure.
func GlanceWithCinder(t testing.TB, dsn string, further ...string) (*GlanceServer, *CinderStandIn) {
	t.Helper()
	NeedFile(t, "/usr/lib/python3/dist-packages/os_brick")
	c := &CinderStandIn{dir: t.TempDir(), volumes: map[string]*cinderVolume{}, attachments: map[string]*cinderVolume{}}
	c.Hold()()
	server := httptest.NewServer(c.routes())
	t.Cleanup(server.Close)
	r := &GlanceRelease{script: filepath.Join(t.TempDir(), "glance-api")}
	writeFile(t, r.script, glanceForCinder)
	return r.Start(t, dsn, t.TempDir(), append(further, fmt.Sprintf(cinderStoreConf, server.URL))...), c
}

// Hold lets new attachments wait for their device, as a storage array does for some seconds.
func (c *CinderStandIn) Hold() (release func()) {
	released := make(chan struct{})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.released = released
	return func() { close(released) }
}

// Attachments counts the attachments since the start, those that were refused, and those that exist now.
func (c *CinderStandIn) Attachments() (made, refused, open int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.attached, c.refused, len(c.attachments)
}

// cinderRequest has the fields of all requests.
type cinderRequest struct {
	id         string // in the path
	Volume     cinderVolume
	Metadata   map[string]string
	Attachment struct {
		Volume string `json:"volume_uuid"`
	}
}

func (c *CinderStandIn) routes() http.Handler {
	mux := http.NewServeMux()
	accept := func(cinderRequest) (int, object) { return http.StatusAccepted, nil }
	for route, answerLocked := range map[string]func(cinderRequest) (int, object){
		"POST /v3/volumes":                 c.createVolumeLocked,
		"GET /v3/volumes/{id}":             c.showVolumeLocked,
		"PUT /v3/volumes/{id}/metadata":    c.setMetadataLocked,
		"POST /v3/volumes/{id}/action":     accept,
		"POST /v3/attachments":             c.reserveLocked,
		"PUT /v3/attachments/{id}":         c.connectLocked,
		"POST /v3/attachments/{id}/action": accept,
		"DELETE /v3/attachments/{id}":      c.detachLocked,
	} {
		mux.HandleFunc(route, func(w http.ResponseWriter, r *http.Request) {
			in := cinderRequest{id: r.PathValue("id")}
			_ = json.NewDecoder(r.Body).Decode(&in) // some requests have no body
			if route == "POST /v3/volumes" {
				in.Volume.ID = uuid.New().String()
				_ = os.WriteFile(filepath.Join(c.dir, in.Volume.ID), nil, 0o600) // Glance reports a missing file
			}
			c.mu.Lock()
			status, out := answerLocked(in)
			body, _ := json.Marshal(out)
			released := c.released
			c.mu.Unlock()
			if route == "PUT /v3/attachments/{id}" {
				select {
				case <-released:
				case <-r.Context().Done():
				}
			}
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			_, _ = w.Write(body)
		})
	}
	return mux
}

func (c *CinderStandIn) createVolumeLocked(in cinderRequest) (int, object) {
	v := &in.Volume
	v.Status, c.volumes[v.ID] = "available", v
	return http.StatusAccepted, object{"volume": v}
}

func (c *CinderStandIn) showVolumeLocked(in cinderRequest) (int, object) {
	return http.StatusOK, object{"volume": c.volumes[in.id]}
}

func (c *CinderStandIn) setMetadataLocked(in cinderRequest) (int, object) {
	c.volumes[in.id].Metadata = in.Metadata
	return http.StatusOK, object{"metadata": in.Metadata}
}

func (c *CinderStandIn) reserveLocked(in cinderRequest) (int, object) {
	v := c.volumes[in.Attachment.Volume]
	if v.Status != "available" {
		c.refused++
		return http.StatusBadRequest, object{"badRequest": object{"code": http.StatusBadRequest, "message": "The volume is " + v.Status + "."}}
	}
	id := rand.Text()
	v.Status, c.attachments[id] = "in-use", v
	c.attached++
	return http.StatusOK, object{"attachment": object{"id": id}}
}

func (c *CinderStandIn) connectLocked(in cinderRequest) (int, object) {
	device := object{"driver_volume_type": "local", "device_path": filepath.Join(c.dir, c.attachments[in.id].ID)}
	return http.StatusOK, object{"attachment": object{"id": in.id, "connection_info": device}}
}

func (c *CinderStandIn) detachLocked(in cinderRequest) (int, object) {
	c.attachments[in.id].Status = "available"
	delete(c.attachments, in.id)
	return http.StatusOK, object{"attachments": []any{}}
}
