package opsapi

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"glimpse/cachestore/auditing"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/cmd/glimpse/ops/status"
	"glimpse/proxy/upstream"
	"glimpse/registry/periodic"

	"golang.org/x/sync/errgroup"
)

// Status returns the members of the cluster as the node sees them.
func (c *Client) Status(ctx context.Context) (s ClusterStatus, err error) {
	return s, c.call(ctx, http.MethodGet, "/cluster", nil, &s)
}

// Report returns the data of the status page.
func (c *Client) Report(ctx context.Context) (r status.Report, err error) {
	return r, c.call(ctx, http.MethodGet, "/status.json", nil, &r)
}

// Drain starts the drain of the node and does not wait. It fails if name belongs to another node. Without force, it also
// fails if the node has the only copy of images.
func (c *Client) Drain(ctx context.Context, name string, within time.Duration, force bool) (r DrainResponse, err error) {
	return r, c.call(ctx, http.MethodPost, "/cluster/drain", DrainRequest{Node: name, Within: within.String(), Force: force}, &r)
}

// ChangeKeys lists, adds, uses or removes a gossip key. It returns the keys after that; the first one is in use.
func (c *Client) ChangeKeys(ctx context.Context, action, key string) (keys []string, err error) {
	return keys, c.call(ctx, http.MethodPost, "/cluster/keys", KeysRequest{Do: action, Key: key}, &keys)
}

// ForgetNodes makes the cluster no longer expect the missed nodes with these names or ids, and those of a zone.
func (c *Client) ForgetNodes(ctx context.Context, nodes []string, zone string) (forgotten []status.Member, err error) {
	return forgotten, c.call(ctx, http.MethodPost, ForgetPath, ForgetRequest{nodes, zone}, &forgotten)
}

// Services returns the periodic services of the node.
func (c *Client) Services(ctx context.Context) (all []periodic.Status, err error) {
	return all, c.call(ctx, http.MethodGet, "/services", nil, &all)
}

// ChangeService runs, pauses or resumes a service. A run that takes long continues after the call.
func (c *Client) ChangeService(ctx context.Context, action, name string) error {
	return c.call(ctx, http.MethodPost, "/services", ServiceRequest{Do: action, Name: name}, &struct{}{})
}

// LimitService changes the limits of a service until the node stops. nil keeps a limit.
func (c *Client) LimitService(ctx context.Context, name string, bytes, requests *int64) error {
	return c.call(ctx, http.MethodPost, "/services", ServiceRequest{Do: "limit", Name: name, Bytes: bytes, Requests: requests}, &struct{}{})
}

// VerifyCache makes the node read its whole cache again, and returns without waiting for the end.
func (c *Client) VerifyCache(ctx context.Context) (p auditing.Progress, err error) {
	return p, c.call(ctx, http.MethodPost, VerificationPath, struct{}{}, &p)
}

// CacheVerification returns the progress of VerifyCache.
func (c *Client) CacheVerification(ctx context.Context) (p auditing.Progress, err error) {
	return p, c.call(ctx, http.MethodGet, VerificationPath, nil, &p)
}

// SupportReport returns the files of a report about the node with this id. "": the node of this client.
func (c *Client) SupportReport(ctx context.Context, id string) (files map[string]string, err error) {
	return files, c.call(ctx, http.MethodGet, "/support?node="+url.QueryEscape(id), nil, &files)
}

// CachedImages returns the images of which a node without a database has data.
func (c *Client) CachedImages(ctx context.Context) (list []upstream.CachedImage, err error) {
	return list, c.call(ctx, http.MethodGet, CachedImagesPath, nil, &list)
}

// RemoveCachedImages removes images from the cache of a node without a database ("": all), and returns those not there.
func (c *Client) RemoveCachedImages(ctx context.Context, ids []string) (missing []string, err error) {
	return missing, c.call(ctx, http.MethodPost, CachedImagesPath, ids, &missing)
}

// AnnounceQuestion makes the node look for the questions of commands in the database now.
func (c *Client) AnnounceQuestion(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, QuestionsPath, struct{}{}, &struct{}{})
}

// RetryDirect makes all nodes forget which clients did not reach them. It returns the names of the nodes that did not answer.
func (c *Client) RetryDirect(ctx context.Context) (silent []string, err error) {
	return silent, c.call(ctx, http.MethodPost, DirectRetryPath, struct{}{}, &silent)
}

// Diagnose makes all nodes check themselves now, and returns their problems.
func (c *Client) Diagnose(ctx context.Context) (r diagnosis.Result, err error) {
	return r, c.call(ctx, http.MethodPost, DiagnosisPath, struct{}{}, &r)
}

// Examine lets all nodes run the checks of glimpse doctor, and compare themselves. An error leaves the report incomplete.
func (c *Client) Examine(ctx context.Context) (r doctor.Report, err error) {
	ctx, cancel := context.WithTimeout(ctx, doctor.ClusterTime)
	defer cancel()
	var compared diagnosis.Result
	var comparing errgroup.Group
	comparing.Go(func() (err error) { compared, err = c.Diagnose(ctx); return err })
	err = c.callWithin(ctx, doctor.ClusterTime, http.MethodPost, DoctorPath, struct{}{}, &r)
	err = cmp.Or(err, comparing.Wait())
	if slices.ContainsFunc(compared.Problems, IsSilence) { // the checks themselves can make a busy node answer late
		if again, err := c.Diagnose(ctx); err == nil {
			compared = again
		}
	}
	r.AddDiagnosis(compared)
	return r, err
}

// IsSilence reports whether a problem only says that a node has not answered in time.
func IsSilence(p diagnosis.Problem) bool {
	return p.Kind == diagnosis.NodeSilent || p.Kind == diagnosis.PathBlocked
}
