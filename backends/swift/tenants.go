package swift

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"glimpse/backends"
	"glimpse/registry/base/secret"
)

// TenantStore writes each image to the account of its uploader, as Glance's multi-tenant
// store does. Each image has its own container: <container>_<key>/<key>.
//
// Uploads use the token of the user. If the token expires during the upload, the store
// continues with its own credentials. It also uses them for all other requests. Its user
// needs Swift's reseller_admin_role. Uploads without a user go to the store's own account.
// Pending lists only those.
type TenantStore struct{ *Store }

var _ backends.TenantStore = TenantStore{}

// OpenTenantStore opens a TenantStore. It needs Keystone for the logins.
func OpenTenantStore(c Config) (TenantStore, error) {
	c.MultiTenant, c.Seed = true, 0
	s, err := Open(c)
	return TenantStore{s}, err
}

// CreateAsUser prepares an upload to the account in the token's service catalog. It must be on the store's own
// server, because the store sends its credentials there.
func (s TenantStore) CreateAsUser(ctx context.Context, token secret.Text, key string, size int64) (backends.Writer, error) {
	storage, err := s.retries().Call(ctx, func() (string, error) { return s.findStorageURL(ctx, token) })
	if err != nil {
		return nil, err
	}
	p, err := s.ownObject(ctx, key)
	if err != nil {
		return nil, err
	}
	if !sameServer(storage, p.storage) {
		return nil, errors.New("swift: the service catalog of the user contains another server than the catalog of the store")
	}
	p.storage, p.token = storage, token
	return s.newWriter(ctx, p, size)
}

// findStorageURL reads the storage URL from the service catalog of a token.
func (s TenantStore) findStorageURL(ctx context.Context, token secret.Text) (string, error) {
	if s.config.Endpoint != "" {
		return strings.TrimRight(s.config.Endpoint, "/"), nil
	}
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	own := s.ownAccount().credentials()
	keystone := session{token: token.Reveal(), storage: trimSlash(loginURL(own.AuthURL, own.Version)) + "/auth"}
	resp, err := s.sendWithSession(ctx, keystone, request{method: http.MethodGet, container: "catalog"})
	if err != nil {
		return "", err
	}
	defer discardBody(resp)
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("the service catalog of the user: %w", statusError(resp))
	}
	var answer struct {
		Catalog []struct {
			Type      string
			Endpoints []struct{ Interface, Region, URL string }
		}
	}
	if err := decodeJSON(ctx, resp, maxLoginResponse, &answer); err != nil {
		return "", err
	}
	for _, service := range answer.Catalog {
		if service.Type != "object-store" {
			continue
		}
		for _, e := range service.Endpoints {
			if e.Interface == s.config.EndpointType && (s.config.Region == "" || e.Region == s.config.Region) {
				return checkStorageURL(e.URL)
			}
		}
	}
	return "", errors.New("swift: the service catalog of the user has no object store for this region and endpoint type")
}

// checkStorageURL checks a URL from a service catalog.
func checkStorageURL(text string) (string, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return "", errors.New("swift: the service catalog contains an invalid storage URL")
	}
	return strings.TrimRight(text, "/"), nil
}

// SetReaders sets the access control lists of the image's container, as Glance does.
func (s TenantStore) SetReaders(ctx context.Context, at backends.Locator, everybody bool, projects []string) error {
	p, err := s.resolveLocation(at)
	if err != nil || p.storage == "" {
		return err
	}
	read := accessList(projects)
	if everybody {
		read = "*:*"
	}
	_, err = s.retryRequest(ctx, p, request{method: http.MethodPost, container: p.container, header: map[string]string{
		headerRead: read, headerWrite: accessList(s.config.AdminTenants),
	}})
	return err
}

const (
	headerRead  = "X-Container-Read"
	headerWrite = "X-Container-Write"
)

func accessList(projects []string) string {
	var list []string
	for _, p := range projects {
		if isValidName(p) && !strings.ContainsAny(p, ",:*") {
			list = append(list, p+":*")
		}
	}
	return strings.Join(list, ",")
}

// dropContainer deletes the container of a tenant's image if it is empty.
func (s *Store) dropContainer(ctx context.Context, p objectRef) error {
	if !s.config.MultiTenant || p.storage == "" {
		return nil
	}
	_, err := s.retryRequest(ctx, p, request{method: http.MethodDelete, container: p.container})
	if errors.Is(err, backends.ErrNotFound) || errors.Is(err, errConflict) {
		return nil
	}
	return err
}

// setStorageURL sets the storage URL of the store's own account for locations.
func (s *Store) setStorageURL(ctx context.Context, p *objectRef) error {
	if !s.config.MultiTenant {
		return nil
	}
	g, err := s.retries().Call(ctx, func() (session, error) { return p.account.getSession(ctx) })
	p.storage = g.storage
	return err
}
