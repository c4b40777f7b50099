package imageapi

import (
	"cmp"
	"maps"
	"net"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"
)

// getVariable returns an OS_* variable without the carriage return that a shell keeps from a file with the line ends of Windows.
func getVariable(name string) string {
	value, hasReturn := strings.CutSuffix(os.Getenv(name), "\r")
	if hasReturn && !hasWindowsLineEnds() {
		return os.Getenv(name)
	}
	return value
}

// hasWindowsLineEnds does not look at the password, which can end with any character.
func hasWindowsLineEnds() bool {
	return slices.ContainsFunc(os.Environ(), func(kv string) bool {
		return strings.HasPrefix(kv, "OS_") && !strings.HasPrefix(kv, "OS_PASSWORD=") && strings.HasSuffix(kv, "\r")
	})
}

// resolveBesideOpenrc returns the login of the cloud in OS_CLOUD if the variables have an auth_url too. Such variables are
// often left over from an openrc file, so the cloud wins. inRegion is the cloud in the selected region.
func (l Login) resolveBesideOpenrc(name string, cloud, inRegion, variables settings) (access, error) {
	warn := warner(l.Warn)
	cloud, inRegion = cloud.withMissingTLS(variables), inRegion.withMissingTLS(variables)
	//mutate:false TestCloudWinsOverOpenrcOfAnotherKeystone
	if normalizeKeystone(inRegion.authURL()) != normalizeKeystone(variables.text("auth_url")) {
		warn.printf("OS_AUTH_URL names another Keystone than the cloud %q, so Glimpse ignores the OS_* variables, as with --os-cloud", name)
		return l.resolve(cloud, nil, warn)
	}
	all := l.withVariables()
	variables = variables.with(settings{"token": all.Token})
	used := inRegion.missingSecrets(variables).with(settings{"region_name": variables["region_name"], "interface": variables["interface"]})
	l.Endpoint, l.Token = all.Endpoint, cmp.Or(l.Token, used.text("token"))
	if keys := inRegion.with(used).contradictedBy(variables); len(keys) > 0 {
		warn.printf("the cloud %q wins over the variables, so Glimpse ignores %s. To use them, unset OS_CLOUD", name, variableNames(keys))
	}
	return l.resolve(cloud, used, warn)
}

// selectedRegion returns the cloud in the region of the flag or of the variables. The region of the variables may be one of
// another cloud. The result is then the default region.
func (l Login) selectedRegion(cloud, variables settings) settings {
	for _, region := range []string{cmp.Or(l.Region, variables.text("region_name")), ""} {
		if s, err := cloud.inRegion(region, nil); err == nil {
			return s
		}
	}
	return cloud
}

func (s settings) authURL() string { return s.expand(s.credentials().text("auth_url")) }

// normalizeKeystone returns one text for all spellings of a Keystone's URL. http and https are different Keystones.
func normalizeKeystone(authURL string) string {
	u, err := url.Parse(strings.TrimSpace(authURL))
	if err != nil || u.Host == "" {
		return authURL
	}
	port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	root := path.Clean("/" + u.Path)
	if hasIdentityVersion(strings.ToLower(root)) {
		root = path.Dir(root)
	}
	return u.Scheme + "://" + net.JoinHostPort(strings.ToLower(strings.TrimSuffix(u.Hostname(), ".")), port) + root
}

// missingSecrets returns the secrets in the variables that the cloud lacks, unless they are those of another user.
func (s settings) missingSecrets(variables settings) settings {
	own, kind := s.credentials(), s.access(nil).kind
	//mutate:false TestOpenrcOfSameKeystoneAddsOnlyMissingSecret
	if own.isOtherUser(variables) {
		return settings{}
	}
	isSupported := slices.Contains(loginKinds, kind)
	isApplication := own.text("application_credential_id", "application_credential_name") != ""
	var keys []string
	switch {
	case !isSupported: // Glimpse can't use the secrets of this kind, only a token
	case isApplication && own["password"] == nil:
		keys = []string{"application_credential_secret"}
	case own.text("username", "user_id") != "" && own["token"] == nil:
		keys = []string{"password", "passcode"}
	}
	missing := settings{}
	for _, k := range keys {
		if own[k] == nil && variables[k] != nil {
			missing[k] = variables[k]
		}
	}
	// Keystone compares the other secrets with the user of the cloud, but a token can be that of anybody.
	wantsToken := !isSupported || strings.HasSuffix(kind, "token")
	hasSecret := own["token"] != nil || !wantsToken && own.with(missing).text("password", "passcode", "application_credential_secret") != ""
	isOwnToken := len(keys) == 0 || !isApplication && variables.text("username", "user_id") != ""
	//mutate:true TestOpenrcOfSameKeystoneAddsOnlyMissingSecret
	if !hasSecret && (wantsToken || isOwnToken) {
		missing["token"] = variables["token"]
	}
	return missing
}

// isOtherUser reports whether the variables name another user or application credential than these credentials. A name and an
// id may mean the same user, but only Keystone knows. So they count as different.
func (s settings) isOtherUser(variables settings) bool {
	for _, keys := range [][]string{{"user_id", "username"}, {"application_credential_id", "application_credential_name"}} {
		if s.text(keys...) == "" || variables.text(keys...) == "" {
			continue
		}
		i := slices.IndexFunc(keys, func(k string) bool { return s[k] != nil && variables[k] != nil })
		if i < 0 || s[keys[i]] != variables[keys[i]] {
			return true
		}
	}
	hasSameID := s["user_id"] != nil && s["user_id"] == variables["user_id"]
	return s["username"] != nil && !hasSameID && s.isOtherUserDomain(variables)
}

// isOtherUserDomain reports whether the variables name a domain for the user, and these credentials have another one.
func (s settings) isOtherUserDomain(variables settings) bool {
	spellings := func(auth settings) (all []string) {
		for _, prefix := range []string{"user_domain", "default_domain", "domain"} {
			if all = strings.Fields(strings.ToLower(auth.text(prefix + "_id"))); auth[prefix+"_name"] != nil {
				all = append(all, strings.ToLower(auth.text(prefix+"_name"))) // the domain with the id default has the name Default
			}
			if len(all) > 0 {
				return all
			}
		}
		return strings.Fields(strings.ToLower(auth.text("default_domain")))
	}
	own, theirs := spellings(s), spellings(variables)
	if len(own) == 0 {
		own = []string{"default"}
	}
	return len(theirs) > 0 && !slices.ContainsFunc(theirs, func(d string) bool { return slices.Contains(own, d) })
}

// contradictedBy returns the keys of the variables that would change the login of the cloud. The auth_url is no such key.
func (s settings) contradictedBy(variables settings) []string {
	s, variables = maps.Clone(s), maps.Clone(variables)
	delete(s, "regions") // the region is selected already
	delete(variables, "auth_url")
	delete(variables, "region_name")
	keys := Login{}.effectiveKeys(s, variables)
	if token := variables["token"]; token != nil && token != s.credentials()["token"] && !slices.Contains(keys, "token") {
		keys = append(keys, "token") // the variable wins also over a password
	}
	return keys
}
