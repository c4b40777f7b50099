package upstream

import (
	"maps"
	"net/http"
	"slices"
	"time"
)

const (
	// maxCredentialsLife applies to credentials without an expiry.
	maxCredentialsLife = 10 * time.Minute
	// soon is the time in which credentials that expire are not preferred to earlier ones.
	soon = 10 * time.Minute
)

// credentials are the headers of a client with which this node reads the file of an image.
type credentials struct {
	header  http.Header // nil: none are valid
	expires time.Time
	timer   *time.Timer // forgets the credentials when they expire
}

// forget removes the credentials from the memory.
func (c *credentials) forget() {
	if c.timer != nil {
		c.timer.Stop()
	}
	*c = credentials{}
}

// keepCredentials stores the credentials of a client that the upstream service has accepted at this time. The service may
// refuse the earlier ones by now. The caller holds the lock of the image table.
func (p *permissions) keepCredentials(kept *credentials, c sender, at time.Time) {
	expires := c.expires
	if expires.IsZero() {
		expires = at.Add(maxCredentialsLife)
	}
	if p.tasks.ctx.Err() != nil || kept.header != nil && expires.Before(kept.expires) && expires.Before(at.Add(soon)) {
		return
	}
	kept.forget()
	*kept = credentials{header: c.credentials, expires: expires, timer: time.AfterFunc(time.Until(expires), func() {
		p.images.mu.Lock()
		defer p.images.mu.Unlock()
		//mutate:false TestCredentialsAreForgotten
		if !time.Now().Before(kept.expires) {
			kept.forget()
		}
	})}
}

// credentialsFor returns credentials with which the file of an image can be read, or nil.
func (t *imageTable) credentialsFor(imageID string) (h http.Header) {
	t.ifKnown(imageID, func(m *imageState) { h = m.credentials.header })
	return h
}

// dropCredentials forgets credentials that the upstream service has refused.
func (t *imageTable) dropCredentials(imageID string, refused http.Header) {
	t.ifKnown(imageID, func(m *imageState) {
		if maps.EqualFunc(m.credentials.header, refused, slices.Equal) {
			m.credentials.forget()
		}
	})
}
