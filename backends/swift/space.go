package swift

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	"glimpse/backends"
)

var _ backends.SpaceReporter = (*Store)(nil)

// Space returns the quota of the account or of the container, whichever leaves less room. Swift does not tell the space on its
// disks. The quotas of tenants, and those of one container among many, don't limit the store.
func (s *Store) Space(ctx context.Context) (free, total int64, err error) {
	if s.config.MultiTenant {
		return 0, 0, errors.ErrUnsupported
	}
	containers := map[string]string{"X-Account": ""} // by the prefix of the headers
	if s.config.Seed == 0 {
		containers["X-Container"] = s.config.Container
	}
	found := false
	for prefix, container := range containers {
		h, err := s.requestHeader(ctx, objectRef{account: s.ownAccount()}, request{method: http.MethodHead, container: container})
		if errors.Is(err, backends.ErrNotFound) || errors.Is(err, errForbidden) {
			continue // the first upload creates the container, and a user may have rights only there
		}
		if err != nil {
			return 0, 0, err
		}
		quota, quotaErr := strconv.ParseInt(h.Get(prefix+"-Meta-Quota-Bytes"), 10, 64)
		used, usedErr := strconv.ParseInt(h.Get(prefix+"-Bytes-Used"), 10, 64)
		if quotaErr == nil && usedErr == nil && quota >= 0 && (!found || quota-used < free) {
			free, total, found = max(quota-used, 0), quota, true
		}
	}
	if !found {
		return 0, 0, errors.ErrUnsupported
	}
	return free, total, nil
}
