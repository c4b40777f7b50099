package swift

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"glimpse/backends"
)

// maxDataContainers limits the test objects for one static large object.
const maxDataContainers = 8

var errScattered = errors.New("swift: the data of the object are in another account, or in too many containers")

var testMethods = map[backends.TestStep]string{
	backends.FindTest: http.MethodHead, backends.WriteTest: http.MethodPut, backends.RemoveTest: http.MethodDelete,
}

// askAll makes Swift ask all replicas, and answer with the newest one.
var askAll = map[string]string{"X-Newest": "true"}

// Identify implements backends.Identifier. Two manifests can share their segments, so these containers count too.
func (s *Store) Identify(ctx context.Context, at backends.Locator) (backends.Identity, []backends.Container, error) {
	p, err := s.resolveLocation(at)
	if err != nil {
		return backends.Identity{}, nil, err
	}
	names, version, err := s.findData(ctx, p)
	if err != nil {
		return backends.Identity{}, nil, err
	}
	if names = slices.Compact(slices.Sorted(slices.Values(names))); len(names) > maxDataContainers {
		return backends.Identity{}, nil, errScattered
	}
	var all []backends.Container
	for _, container := range names {
		all = append(all, func(ctx context.Context, step backends.TestStep, name string) error {
			q := request{method: testMethods[step], container: container, object: name, header: askAll}
			_, err := s.retryRequest(ctx, p, q)
			return err
		})
	}
	return backends.Identity{Place: strings.Join(names, "/"), Lags: true, Version: version}, all, nil
}

// findData returns the containers on which an object depends, and the Version of its backends.Identity.
func (s *Store) findData(ctx context.Context, p objectRef) (containers []string, version string, err error) {
	head := request{method: http.MethodHead, container: p.container, object: p.object, header: askAll}
	h, err := s.requestHeader(ctx, p, head)
	if err != nil {
		return nil, "", s.checkContainer(ctx, p, err)
	}
	target, err := followLink(ctx, p, h.Get("Content-Location"))
	if err != nil {
		return nil, "", err
	}
	containers = []string{p.container, target}
	switch {
	case h.Get(headerSLO) != "":
		segments, err := s.listStaticSegments(ctx, p)
		for _, n := range segments {
			containers = append(containers, n.container)
		}
		return containers, "", err
	case h.Get(headerDLO) != "":
		prefix, err := url.PathUnescape(h.Get(headerDLO))
		if err != nil {
			return nil, "", errors.New("swift: the manifest is invalid")
		}
		container, _, _ := strings.Cut(prefix, "/")
		return append(containers, container), prefix, nil
	}
	return containers, target + " " + h.Get(metaUpload) + " " + h.Get("X-Timestamp"), nil
}

// followLink returns the container to which a symbolic link leads. target is /v1/account/container/object, or "".
func followLink(ctx context.Context, p objectRef, target string) (container string, err error) {
	if target == "" {
		return p.container, nil
	}
	if p.storage == "" {
		login, err := p.account.getSession(ctx)
		if err != nil {
			return "", err
		}
		p.storage = login.storage
	}
	parts := strings.SplitN(target, "/", 5)
	if len(parts) < 5 || !strings.HasSuffix(trimSlash(p.storage), "/"+parts[2]) {
		return "", errScattered
	}
	return url.PathUnescape(parts[3])
}
