package policy

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Effect describes the rules that differ from their defaults, and the protections of properties. The texts don't depend on the
// order of checks, on parentheses or on the names of helper rules. The defaults of a version are left out, so that nodes of two
// versions with the same files have the same effect. The caller must not change the map.
func (e *Engine) Effect() (rules map[string]string, properties string) {
	e.effect.once.Do(func() {
		plain, _ := New(e.defaults, nil)
		e.effect.rules = map[string]string{}
		for name := range e.defaults {
			// No request checks the rule default. A rule that refers to it contains its text.
			if text := normalize(e.rules[name]); name != "default" && text != normalize(plain.rules[name]) {
				e.effect.rules[name] = text
			}
		}
		var b strings.Builder
		for _, p := range e.properties {
			for _, action := range PropertyActions {
				fmt.Fprintf(&b, "%q %s %s\n", p.names, action, normalize(p.allowed[action]))
			}
		}
		e.effect.properties = b.String()
	})
	return e.effect.rules, e.effect.properties
}

// normalize returns one text for all spellings of a check.
func normalize(k check) string {
	switch k := k.(type) {
	case *reference:
		return normalize(k.rule)
	case negation:
		return "not(" + normalize(k.of) + ")"
	case list:
		return normalizeList(k)
	case roleCheck:
		return "role:" + strconv.Quote(strings.ToLower(k.match.String()))
	case credentialCheck:
		return k.name + ":" + strconv.Quote(k.match.String())
	case literalCheck:
		return strconv.Quote(k.text) + ":" + strconv.Quote(k.match.String())
	case constant:
		return strconv.FormatBool(bool(k))
	}
	return "false" // a mistake
}

func normalizeList(l list) string {
	neutral, deciding := strconv.FormatBool(l.all), strconv.FormatBool(!l.all)
	terms := slices.DeleteFunc(appendTerms(nil, l, l.all), func(t string) bool { return t == neutral })
	slices.Sort(terms)
	switch terms = slices.Compact(terms); {
	case slices.Contains(terms, deciding):
		return deciding
	case len(terms) == 0:
		return neutral
	case len(terms) == 1:
		return terms[0]
	case l.all:
		return "and(" + strings.Join(terms, " ") + ")"
	}
	return "or(" + strings.Join(terms, " ") + ")"
}

// appendTerms opens the lists with the same operator, also behind references.
func appendTerms(terms []string, k check, all bool) []string {
	if r, ok := k.(*reference); ok {
		return appendTerms(terms, r.rule, all)
	}
	l, ok := k.(list)
	if !ok || l.all != all {
		return append(terms, normalize(k))
	}
	for _, inner := range l.checks {
		terms = appendTerms(terms, inner, all)
	}
	return terms
}
