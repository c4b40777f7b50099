package policy

import (
	"fmt"
	"slices"
	"strings"
)

// check is a parsed rule, or a part of one.
type check interface {
	// eval returns the result. It adds the checks that have decided it to why; nil: nobody wants to know.
	eval(c *Credentials, t Target, why *reasons) bool
}

// Reason is a check that has decided the result of a rule.
type Reason struct {
	Check   string // as the rule contains it, such as role:admin
	True    bool
	Values  string   // the compared values in words
	Reasons []Reason // for a check of the form rule:name, the checks that have decided it
}

type reasons []Reason

// add returns the result of the check.
func (r *reasons) add(one Reason) bool {
	if r != nil {
		*r = append(*r, one)
	}
	return one.True
}

func (r *reasons) count() int {
	if r == nil {
		return 0
	}
	return len(*r)
}

type constant bool

func (k constant) eval(_ *Credentials, _ Target, why *reasons) bool {
	if k {
		return why.add(Reason{Check: "@", True: true, Values: "true for everybody"})
	}
	return why.add(Reason{Check: "!", Values: "false for everybody"})
}

// mistake replaces a rule that can't be evaluated.
type mistake struct{}

func (mistake) eval(_ *Credentials, _ Target, why *reasons) bool {
	return why.add(Reason{Check: "!", Values: "the rule, or a rule that it refers to, has a mistake"})
}

// list is true if one of its checks is true or, with all, if all are.
type list struct {
	all    bool
	checks []check
}

func (l list) eval(c *Credentials, t Target, why *reasons) bool {
	first := why.count()
	for _, k := range l.checks {
		last := why.count()
		if k.eval(c, t, why) == l.all {
			continue
		}
		if why != nil { // this check alone decides
			*why = slices.Delete(*why, first, last)
		}
		return !l.all
	}
	return l.all
}

type negation struct{ of check }

func (n negation) eval(c *Credentials, t Target, why *reasons) bool { return !n.of.eval(c, t, why) }

// reference is a check of the form rule:name. New sets the rule.
type reference struct {
	name string
	rule check
}

func (r *reference) eval(c *Credentials, t Target, why *reasons) bool {
	if why == nil {
		return r.rule.eval(c, t, nil)
	}
	var own reasons
	result := r.rule.eval(c, t, &own)
	return why.add(Reason{Check: "rule:" + r.name, True: result, Reasons: own})
}

// roleCheck is a check of the form role:match.
type roleCheck struct{ match template }

func (r roleCheck) eval(c *Credentials, t Target, why *reasons) bool {
	want, ok := r.match.expand(t)
	ok = ok && slices.ContainsFunc(c.Roles, func(role string) bool { return strings.EqualFold(role, want) })
	if why != nil {
		roles := "the caller has no role"
		if len(c.Roles) > 0 {
			roles = "the caller's roles are " + strings.Join(c.Roles, ", ")
		}
		why.describe(ok, "role", roles, r.match, t)
	}
	return ok
}

// credentialCheck compares a credential of the caller with the match.
type credentialCheck struct {
	name  string
	match template
}

func (k credentialCheck) eval(c *Credentials, t Target, why *reasons) bool {
	want, ok := k.match.expand(t)
	ok = ok && c.matches(k.name, want)
	if why != nil {
		text := fmt.Sprintf("the caller has no %s", k.name)
		if values := c.values(k.name); len(values) > 0 {
			text = fmt.Sprintf("the caller's %s is %s", k.name, strings.Join(values, ", "))
		}
		why.describe(ok, k.name, text, k.match, t)
	}
	return ok
}

// literalCheck compares a constant with the match.
type literalCheck struct {
	text  string
	match template
}

func (k literalCheck) eval(_ *Credentials, t Target, why *reasons) bool {
	got, ok := k.match.expand(t)
	ok = ok && got == k.text
	if why != nil {
		why.describe(ok, "'"+k.text+"'", "", k.match, t)
	}
	return ok
}

// describe adds a check of the form kind:match. left describes the value of the caller.
func (r *reasons) describe(result bool, kind, left string, match template, t Target) {
	var words []string
	if left != "" {
		words = append(words, left)
	}
	for _, p := range match {
		if p.name == "" {
			continue
		}
		if value, ok := attributeOf(t, p.name); ok {
			words = append(words, fmt.Sprintf("%s is %s", p.name, value))
		} else {
			words = append(words, p.name+" does not exist")
		}
	}
	r.add(Reason{Check: kind + ":" + match.String(), True: result, Values: strings.Join(words, "; ")})
}
