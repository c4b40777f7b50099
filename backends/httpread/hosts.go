package httpread

import (
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/idna"
	"golang.org/x/net/publicsuffix"
)

// NormalizeHost returns the same text for all spellings of a host name or an address.
func NormalizeHost(host string) string {
	host = toASCII(host)
	if a, err := netip.ParseAddr(host); err == nil {
		return a.WithZone("").String()
	}
	return strings.TrimSuffix(strings.ToLower(host), ".")
}

func isASCII(host string) bool { return utf8.RuneCountInString(host) == len(host) }

// toASCII returns the name that the HTTP client dials.
func toASCII(host string) string {
	if isASCII(host) {
		return host
	}
	if first, domain, ok := strings.Cut(host, "."); ok && strings.Contains(first, "*") {
		return first + "." + toASCII(domain)
	}
	if ascii, err := idna.Lookup.ToASCII(host); err == nil {
		return ascii
	}
	return host
}

// reachesProxyUnchanged reports whether a proxy gets the name that the rules have seen. For plain HTTP, the HTTP client only
// encodes a name, and does not replace characters such as a full stop of another script.
func reachesProxyUnchanged(host string) bool {
	sent, err := idna.ToASCII(host)
	return isASCII(host) || err == nil && NormalizeHost(sent) == NormalizeHost(host)
}

var validName = regexp.MustCompile(`^(\w([\w-]{0,61}\w)?(\.|$))+$`)

// IsHostName reports whether a resolver accepts a text as a name.
func IsHostName(host string) bool {
	host = NormalizeHost(host)
	_, err := netip.ParseAddr(host)
	return err != nil && len(host) <= 253 && validName.MatchString(host) && !isEncodedAddress(host)
}

// IsHostPattern reports whether an entry is a name with stars in its first label, such as *.example.org or mirror*.example.org.
// A star at another place would match the domains of strangers, and so would *example.org.
func IsHostPattern(entry string) bool {
	first, domain, _ := strings.Cut(entry, ".")
	if !strings.Contains(first, "*") || !IsHostName(domain) || !IsHostName(strings.ReplaceAll(entry, "*", "x")) {
		return false
	}
	suffix, isPublic := publicsuffix.PublicSuffix(NormalizeHost(domain))
	//mutate:replace proxy/images/importing/fetch.TestPatternsMatchNamesBelowTheirDomain !isPublic => !isPublic || true
	return first == "*" || !isPublic || suffix != NormalizeHost(domain)
}

// NamesHost reports whether an entry is the name or the address of a host. Patterns don't count.
func NamesHost(entries []string, host string) bool {
	host = NormalizeHost(host)
	return slices.ContainsFunc(entries, func(entry string) bool { return !IsHostPattern(entry) && NormalizeHost(entry) == host })
}

// MatchesHost reports whether a pattern among the entries matches a host. A star alone stands for one or more labels.
func MatchesHost(entries []string, host string) bool {
	host = NormalizeHost(host)
	return slices.ContainsFunc(entries, func(entry string) bool {
		if !IsHostPattern(entry) {
			return false
		}
		first, domain, _ := strings.Cut(NormalizeHost(entry), ".")
		labels, isBelow := strings.CutSuffix(host, "."+domain)
		isMatch, _ := path.Match(first, labels)
		return isBelow && isMatch && (first == "*" || !strings.Contains(labels, "."))
	})
}
