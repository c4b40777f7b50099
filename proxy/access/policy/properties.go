package policy

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// PropertyAction is an action on a custom property of an image.
type PropertyAction string

// The actions on properties.
const (
	CreateProperty PropertyAction = "create"
	ReadProperty   PropertyAction = "read"
	UpdateProperty PropertyAction = "update"
	DeleteProperty PropertyAction = "delete"
)

// PropertyActions lists all actions.
var PropertyActions = []PropertyAction{CreateProperty, ReadProperty, UpdateProperty, DeleteProperty}

// PropertyRule protects the custom properties with names that match a pattern.
type PropertyRule struct {
	Names string // regular expression; it may match any part of a name
	// Allowed contains the permission for each action: roles with commas between them, or the
	// name of a policy rule. "@" allows everybody. "!" and "" allow nobody.
	Allowed map[PropertyAction]string
}

// propertyRule is a parsed PropertyRule.
type propertyRule struct {
	names   *regexp.Regexp
	allowed map[PropertyAction]check
}

func (e *Engine) protectProperties(rules []PropertyRule, byPolicy bool) error {
	for _, r := range rules {
		names, err := regexp.Compile(r.Names)
		if err != nil {
			return fmt.Errorf("[%s] is not a regular expression that Glimpse supports: %w", r.Names, err)
		}
		p := propertyRule{names: names, allowed: map[PropertyAction]check{}}
		for _, action := range PropertyActions {
			if p.allowed[action], err = e.parsePermission(r.Allowed[action], byPolicy); err != nil {
				return fmt.Errorf("[%s] %s: %w", r.Names, action, err)
			}
			if strings.ContainsAny(r.Allowed[action], `#;"'`) {
				e.unclear = append(e.unclear, fmt.Sprintf("[%s] %s", r.Names, action))
			}
		}
		e.properties = append(e.properties, p)
	}
	return nil
}

// parsePermission converts the value of an action to a check.
func (e *Engine) parsePermission(text string, byPolicy bool) (check, error) {
	words := strings.Split(text, ",")
	for i, w := range words {
		words[i] = strings.TrimSpace(w)
	}
	everybody, nobody := slices.Contains(words, "@"), slices.Contains(words, "!")
	switch {
	case byPolicy && len(words) > 1:
		return nil, errors.New("only one policy rule is allowed; combine several rules in the policy file")
	case everybody && nobody:
		return nil, errors.New("@ (everybody) and ! (nobody) exclude each other")
	case nobody, text == "":
		return constant(false), nil
	case everybody:
		return constant(true), nil
	case byPolicy:
		rule, ok := e.rules[text]
		if !ok {
			return nil, fmt.Errorf("the policy rule %q does not exist", text)
		}
		return &reference{name: text, rule: rule}, nil
	}
	var roles list
	for _, w := range words {
		if w != "" {
			roles.checks = append(roles.checks, roleCheck{match: template{{text: w}}})
		}
	}
	return roles, nil
}

// UnclearPermissions returns the permissions for properties that are probably mistakes. As in Glance, a comment, a semicolon or
// a quote after a role becomes a part of the role's name.
func (e *Engine) UnclearPermissions() []string { return e.unclear }

// ProtectsProperties reports whether any custom property is protected.
func (e *Engine) ProtectsProperties() bool { return len(e.properties) > 0 }

// AllowsProperty reports whether the caller may access custom properties with this name. The first matching rule
// decides, else nobody may. The roles of a service that forwards the request count too.
func (e *Engine) AllowsProperty(name string, action PropertyAction, c Credentials) bool {
	if !e.ProtectsProperties() {
		return true
	}
	i := slices.IndexFunc(e.properties, func(p propertyRule) bool { return p.names.MatchString(name) })
	if i < 0 {
		return false
	}
	if len(c.ServiceRoles) > 0 {
		c.Roles = slices.Concat(c.Roles, c.ServiceRoles)
	}
	return e.properties[i].allowed[action].eval(&c, nil, nil)
}
