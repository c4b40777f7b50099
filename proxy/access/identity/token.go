package identity

import (
	"crypto/sha256"
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"glimpse/registry/base/lossy"
)

// maxToken is the maximum length of a token. Fernet tokens have about 200 bytes, signed ones some thousand.
const maxToken = 8 << 10

// tokenInfo is the result of a successful validation.
type tokenInfo struct {
	identity    Identity
	roles       []string       // as Keystone writes them
	accessRules []compiledRule // nil: the token is not restricted
}

// tokenResponse contains the relevant fields of Keystone's response.
type tokenResponse struct {
	Token *struct {
		ExpiresAt time.Time         `json:"expires_at"`
		User      keystoneResource  `json:"user"`
		Project   *keystoneResource `json:"project"`
		Domain    *keystoneResource `json:"domain"`
		System    *struct {
			All bool `json:"all"`
		} `json:"system"`
		Roles                 []keystoneResource `json:"roles"`
		IsAdminProject        *bool              `json:"is_admin_project"` // nil: Keystone has no admin project
		ApplicationCredential *struct {
			AccessRules []accessRule `json:"access_rules"` // nil if absent: the credential is not restricted
		} `json:"application_credential"`
	} `json:"token"`
}

type keystoneResource struct {
	ID     string `json:"id"`
	Name   string `json:"name"`
	Domain struct {
		ID string `json:"id"`
	} `json:"domain"`
}

// tokenInfo converts the response. It returns an error if the user or the expiry is missing.
func (a tokenResponse) tokenInfo() (tokenInfo, error) {
	t := a.Token
	if t == nil || t.User.ID == "" || t.ExpiresAt.IsZero() {
		return tokenInfo{}, errors.New("keystone's response contains no valid token")
	}
	id := Identity{
		UserID: t.User.ID, UserName: t.User.Name, UserDomainID: t.User.Domain.ID,
		NotAdminProject: t.IsAdminProject != nil && !*t.IsAdminProject, Expires: t.ExpiresAt,
	}
	if t.System != nil {
		id.SystemScope = "all"
	}
	if p := t.Project; p != nil {
		id.ProjectID, id.ProjectName, id.ProjectDomainID = p.ID, p.Name, p.Domain.ID
	}
	if t.Domain != nil {
		id.DomainID = t.Domain.ID
	}
	v := tokenInfo{}
	for _, r := range t.Roles {
		v.roles = append(v.roles, r.Name)
		id.Roles = append(id.Roles, strings.ToLower(r.Name))
	}
	v.identity = id
	if c := t.ApplicationCredential; c != nil {
		v.accessRules = compileRules(c.AccessRules)
		v.identity.Restricted = v.accessRules != nil
	}
	return v, nil
}

// isWellFormed reports whether a string can be a token: a header has room for visible ASCII characters only.
func isWellFormed(token string) bool {
	return token != "" && len(token) <= maxToken && !strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r >= 0x7f })
}

// tokenKey identifies a validation. It holds a hash, so that the cache contains no tokens.
type tokenKey struct {
	hash         [sha256.Size]byte
	allowExpired bool
}

func newTokenKey(token string, allowExpired bool) tokenKey {
	return tokenKey{sha256.Sum256([]byte(token)), allowExpired}
}

// cachedToken is a response of Keystone.
type cachedToken struct {
	info        tokenInfo
	requestedAt time.Time // before the request was sent
}

// cachedTokenBytes is about the memory of a response without access rules.
const cachedTokenBytes = 1 << 10

func (t cachedToken) size() int64 { return cachedTokenBytes + int64(len(t.info.accessRules))*256 }

type tokenCache = lossy.Cache[tokenKey, cachedToken]

func newTokenCache(tokens int64) *tokenCache {
	return lossy.New[tokenKey](tokens*cachedTokenBytes, cachedTokenBytes, cachedToken.size)
}

// serviceType is the type of the Image service in access rules.
const serviceType = "image"

// accessRule permits an application credential one kind of request.
type accessRule struct {
	Service string `json:"service"`
	Method  string `json:"method"`
	Path    string `json:"path"`
}

// compiledRule is an access rule for the Image service.
type compiledRule struct {
	method string
	path   *regexp.Regexp
}

// compileRules returns nil if the credential is not restricted, and an empty slice if it permits nothing here.
func compileRules(rules []accessRule) []compiledRule {
	if rules == nil {
		return nil
	}
	out := []compiledRule{}
	for _, r := range rules {
		if r.Service != serviceType {
			continue
		}
		if re, err := regexp.Compile(compilePath(r.Path)); err == nil {
			out = append(out, compiledRule{r.Method, re})
		}
	}
	return out
}

// compilePath converts a rule's path: "{name}" and "*" match one component, "**" matches any number of them.
func compilePath(path string) string {
	var b strings.Builder
	b.WriteString("^")
	for path != "" {
		switch {
		case strings.HasPrefix(path, "**"):
			b.WriteString(".*")
			path = path[2:]
		case path[0] == '*':
			b.WriteString("[^/]+")
			path = path[1:]
		case path[0] == '{' && strings.IndexByte(path, '}') > 0:
			b.WriteString("[^/]+")
			path = path[strings.IndexByte(path, '}')+1:]
		default:
			end := strings.IndexAny(path[1:], "*{") + 1
			if end == 0 {
				end = len(path)
			}
			b.WriteString(regexp.QuoteMeta(path[:end]))
			path = path[end:]
		}
	}
	b.WriteString("$")
	return b.String()
}

// isPermitted reports whether the rules permit a request.
func isPermitted(rules []compiledRule, method, path string) bool {
	if rules == nil {
		return true
	}
	return slices.ContainsFunc(rules, func(r compiledRule) bool {
		return r.method == method && r.path.MatchString(path)
	})
}
