package swift

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"glimpse/backends"
	"glimpse/registry/base/secret"
)

// The schemes of locations. swift is the old name of swift+https, and swift+config has a reference to an account.
const (
	schemeHTTP   = "swift+http"
	schemeHTTPS  = "swift+https"
	schemeOld    = "swift"
	schemeConfig = "swift+config"
)

var errLocator = errors.New("swift: the location does not belong to this store")

// location is a parsed location URL.
type location struct {
	scheme    string
	user      string
	key       secret.Text
	address   string // the login URL without its scheme, the storage URL if there is no user, or a reference
	container string
	object    string
}

// parseLocation parses a location as Glance does.
func parseLocation(at backends.Locator) (l location, err error) {
	text := at.Reveal()
	scheme, rest, ok := strings.Cut(text, "://")
	if !ok || strings.Contains(rest, "://") || strings.ContainsAny(rest, "?#") {
		return l, errLocator
	}
	switch l.scheme = scheme; scheme {
	case schemeHTTP, schemeHTTPS, schemeOld, schemeConfig:
	default:
		return l, errLocator
	}
	host, path, _ := strings.Cut(rest, "/")
	if cred, after, ok := strings.Cut(host, "@"); ok && scheme != schemeConfig {
		user, key, _ := strings.CutLast(cred, ":")
		user, uerr := url.PathUnescape(user)
		key, kerr := url.PathUnescape(key)
		if uerr != nil || kerr != nil || user == "" || key == "" {
			return l, errLocator
		}
		l.user, l.key, host = user, secret.Text(key), after
	}
	parts := strings.Split(strings.TrimLeft(path, "/"), "/")
	n := len(parts)
	if n < 2 || host == "" || strings.Contains(host, "@") || !isValidName(parts[n-1]) || !isValidName(parts[n-2]) {
		return l, errLocator
	}
	l.address = strings.Join(append([]string{host}, parts[:n-2]...), "/")
	l.object, l.container = parts[n-1], parts[n-2]
	return l, nil
}

// serverURL returns the address with the scheme http or https.
func (l location) serverURL() string {
	if l.scheme == schemeHTTP {
		return "http://" + l.address
	}
	return "https://" + l.address
}

// objectRef is an object with the account that may access it.
type objectRef struct {
	account   *account
	storage   string      // "": the storage URL of the account
	token     secret.Text // token of a user, used until it expires; "": only the account is used
	container string
	object    string
}

var (
	errNoCredentials    = errors.New("swift: the location has no credentials, and this store did not write its object for the image")
	errUnknownReference = errors.New("swift: the location's account reference is not configured")
)

// resolveLocation uses the current credentials of the store only for objects that it wrote itself, and those in the
// URL for all others. Credentials go only to the server for which they are configured.
func (s *Store) resolveLocation(at backends.Locator) (objectRef, error) {
	l, err := parseLocation(at)
	if err != nil {
		return objectRef{}, err
	}
	p := objectRef{container: l.container, object: l.object}
	//mutate:true TestCredentialsForLocation
	if at.IsOwn() && s.config.ownsContainer(l.container) || at.MayBeFormer(l.object) && s.config.isFormer(l) {
		if p.account, err = s.ownerAccount(l); p.account != nil || err != nil {
			if l.user == "" && l.scheme != schemeConfig {
				p.storage = l.serverURL()
			}
			return p, err
		}
	}
	if l.user == "" && at.MayBeFormer(l.object) {
		return objectRef{}, fmt.Errorf("swift: %w", backends.ErrUnnamedPlace)
	}
	if l.user == "" {
		return objectRef{}, errNoCredentials
	}
	cred, err := s.credentialsFor(l)
	if err != nil {
		return objectRef{}, err
	}
	p.account = s.locationAccount(cred)
	return p, nil
}

// ownerAccount returns the configured account for an object of the store: the one with the user in the location, or
// another of the same project. It returns nil if the project is not the store's. Then the
// credentials in the location are needed.
func (s *Store) ownerAccount(l location) (*account, error) {
	switch {
	case l.scheme == schemeConfig:
		if a := s.accountByReference(l.address); a != nil {
			return a, nil
		}
		return nil, errUnknownReference
	case l.user == "" && !s.config.MultiTenant:
		return nil, errNoCredentials
	case l.user == "" && l.container != s.config.Container+"_"+l.object &&
		!(s.config.isFormer(l) && strings.HasSuffix(l.container, "_"+l.object)):
		return nil, errLocator
	case l.user == "":
		return s.ownAccount(), nil
	}
	project, _, _ := strings.Cut(l.user, ":")
	var found *account
	for _, a := range s.configuredAccounts() {
		c := a.credentials()
		theirs, _, _ := strings.Cut(c.User, ":")
		switch {
		case !sameHostname(c.AuthURL, l.serverURL()):
		case c.User == l.user:
			return a, nil
		case found == nil && (c.AppID != "" || theirs == project): // an application credential does not contain the name of its project
			found = a
		}
	}
	return found, nil
}

// configuredAccounts returns the store's accounts. The account for uploads is the first one.
func (s *Store) configuredAccounts() []*account {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := []*account{s.mu.own[s.config.Reference]}
	for _, ref := range slices.Sorted(maps.Keys(s.mu.own)) {
		if ref != s.config.Reference {
			all = append(all, s.mu.own[ref])
		}
	}
	return all
}

// credentialsFor returns the credentials in a location. Missing values come from the account on the same server.
func (s *Store) credentialsFor(l location) (Credentials, error) {
	all := s.configuredAccounts()
	cred, known := all[0].credentials(), false
	for _, a := range all {
		c := a.credentials()
		if sameLogin(c.AuthURL, l.serverURL(), c.Version) && (!known || c.User == l.user && cred.User != l.user) {
			cred, known = c, true
		}
	}
	for _, u := range s.config.OtherAuthURLs {
		if !known && sameLogin(u, l.serverURL(), cred.Version) {
			cred.AuthURL, known = u, true
		}
	}
	if !known {
		return Credentials{}, errors.New("swift: the location belongs to another authentication server; to allow it, add it to other_auth_urls")
	}
	cred.User, cred.Key, cred.AppID, cred.AppSecret = l.user, l.key, "", ""
	if err := cred.validate(); err != nil {
		return Credentials{}, fmt.Errorf("swift: location: %w", err)
	}
	return cred, nil
}

// Owns reports whether a location is in the store's containers, on the server of one of its accounts.
func (c Config) Owns(at backends.Locator) bool {
	l, err := parseLocation(at)
	if err != nil || !c.ownsContainer(l.container) && !c.isFormer(l) {
		return false
	}
	switch {
	case l.scheme == schemeConfig:
		_, ok := c.Accounts[l.address]
		return ok
	case l.user == "":
		return c.MultiTenant
	}
	for _, a := range c.Accounts {
		if sameHostname(a.AuthURL, l.serverURL()) {
			return true
		}
	}
	return false
}

// ownsContainer reports whether a container belongs to the store.
func (c Config) ownsContainer(container string) bool {
	return container == c.Container || (c.Seed > 0 || c.MultiTenant) && strings.HasPrefix(container, c.Container+"_")
}

// isFormer reports whether a location is in a former container, with any seed.
func (c Config) isFormer(l location) bool {
	base := backends.ContainerBase(l.container, l.object)
	return slices.Contains(c.Former, l.container) || slices.Contains(c.Former, base)
}

// NamePlace implements backends.PlaceNamer.
func (s *Store) NamePlace(_ context.Context, at backends.Locator) (missing string, isStores bool) {
	l, err := parseLocation(at)
	if err != nil || !at.MayBeFormer(l.object) {
		return "", false
	}
	hasUser := func(a *account) bool { return a.credentials().User == l.user }
	//mutate:false cmd/glimpse/node/storage.TestSurveyOnlyCountsLocationsOfUsers
	if l.user != "" && !slices.ContainsFunc(s.configuredAccounts(), hasUser) {
		return "", false
	}
	if s.config.ownsContainer(l.container) || s.config.isFormer(l) {
		return "", true
	}
	return backends.ContainerBase(l.container, l.object), true
}

func trimSlash(u string) string { return strings.TrimRight(u, "/") }

// sameLogin reports whether two addresses lead to the same login. The API version may be missing.
func sameLogin(a, b string, version int) bool {
	return trimSlash(loginURL(a, version)) == trimSlash(loginURL(b, version))
}

// sameHostname compares the hosts of two login URLs. Ports, paths and schemes change with TLS and the version.
func sameHostname(a, b string) bool {
	u, err := url.Parse(a)
	v, verr := url.Parse(b)
	return err == nil && verr == nil && strings.EqualFold(u.Hostname(), v.Hostname())
}

// sameServer reports whether two URLs have the same scheme, host and port.
func sameServer(a, b string) bool {
	u, err := url.Parse(a)
	v, verr := url.Parse(b)
	return err == nil && verr == nil && u.User == nil && u.Scheme == v.Scheme && strings.EqualFold(u.Host, v.Host)
}

// locatorFor returns the location of a key, in the format of Glance.
func (s *Store) locatorFor(p objectRef, key string) backends.Locator {
	return backends.NewLocator(s.locationURL(p, key)).AsOwn()
}

func (s *Store) locationURL(p objectRef, key string) string {
	if p.storage != "" {
		return "swift+" + p.storage + "/" + p.container + "/" + key
	}
	own := s.ownAccount().credentials()
	if s.config.HideCredentials || own.AppID != "" { // Glance can't read an application credential from a URL
		return schemeConfig + "://" + s.config.Reference + "/" + p.container + "/" + key
	}
	scheme := schemeHTTPS
	address, plain := strings.CutPrefix(own.AuthURL, "http://")
	if plain {
		scheme = schemeHTTP
	}
	address = strings.Trim(strings.TrimPrefix(address, "https://"), "/")
	return scheme + "://" + quoteCredential(own.User) + ":" + quoteCredential(own.Key.Reveal()) + "@" + address + "/" + p.container + "/" + key
}

// quoteCredential escapes what Python's quote does, and the slash, without which Glance can't read its own location.
func quoteCredential(s string) string {
	var b strings.Builder
	for _, c := range []byte(s) {
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.IndexByte("_.-~", c) >= 0 {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	return b.String()
}

// containerName adds the first hexadecimal digits of the key with a Seed, and the dashes between them.
func (s *Store) containerName(key string) string {
	if s.config.MultiTenant {
		return s.config.Container + "_" + key
	}
	if s.config.Seed == 0 {
		return s.config.Container
	}
	key = strings.ToLower(key)
	n := min(s.config.Seed, len(key))
	n = min(n+strings.Count(key[:n], "-"), len(key))
	return s.config.Container + "_" + key[:n]
}

// ownObject returns the object of a key in the store's own account.
func (s *Store) ownObject(ctx context.Context, key string) (objectRef, error) {
	p := objectRef{account: s.ownAccount(), container: s.containerName(key), object: key}
	if !s.config.MultiTenant { // there, each object has its own container
		p.object = objectName(key)
	}
	err := s.setStorageURL(ctx, &p)
	return p, err
}
