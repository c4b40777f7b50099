package policy

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
)

// maxChecks bounds the evaluation of a rule with all that it refers to. A rule may list thousands of projects.
const maxChecks = 20_000

// obsolete are rules of earlier Glance releases. They are accepted without effect.
var obsolete = []string{"copy_from"}

// Engine evaluates a set of rules. It never changes and may be used by many goroutines.
type Engine struct {
	rules      map[string]check
	texts      map[string]string
	overridden map[string]string
	unused     []string
	properties []propertyRule
	unclear    []string
	anyScope   bool
	ownerOnly  bool
	defaults   map[string]string

	effect struct {
		once       sync.Once
		rules      map[string]string
		properties string
	}
}

// Config contains the settings of an operator.
type Config struct {
	Overrides map[string]string // rules that replace defaults, and helpers for other rules

	// OldDefaults selects the permissions of Glance before 2023.1: an action is allowed if the old or the new default rule allows
	// it. In Glance, enforce_new_defaults is false.
	OldDefaults bool
	// AnyScope accepts tokens for a domain or the whole system. In Glance, enforce_scope is false.
	AnyScope bool

	Properties         []PropertyRule // empty: no custom property is protected
	PropertiesByPolicy bool           // true: the permissions of Properties are names of rules, not roles
}

// Configure returns an engine with Glance's default rules and the settings of an operator. If only rules have
// mistakes, it returns an engine and an error, like New. If Properties have, the engine is nil.
func Configure(c Config) (*Engine, error) {
	defaults := Defaults()
	if c.OldDefaults {
		addOldDefaults(defaults)
	}
	e, mistakes := New(defaults, c.Overrides)
	e.anyScope, e.ownerOnly = c.AnyScope, c.OldDefaults
	if err := e.protectProperties(c.Properties, c.PropertiesByPolicy); err != nil {
		return nil, errors.Join(err, mistakes)
	}
	return e, mistakes
}

// New parses the rules. Overrides replace the defaults of the same name. Other overrides are
// helpers for the rules that refer to them. If rules have mistakes, New returns an error, and
// an engine in which these rules, and all rules that refer to them, refuse every request.
func New(defaults, overrides map[string]string) (*Engine, error) {
	all := maps.Clone(defaults)
	if all == nil {
		all = map[string]string{}
	}
	maps.Copy(all, overrides)
	l := linker{rules: map[string]check{}, parsed: map[string]*parser{}, total: map[string]int{}}
	names := slices.Sorted(maps.Keys(all))
	for _, name := range names {
		c, p, err := parseRule(all[name])
		if err != nil {
			l.refuse(name, fmt.Errorf("rule %q: %w", name, err))
			continue
		}
		l.rules[name], l.parsed[name] = c, p
	}
	used := map[string]bool{}
	for _, name := range names {
		l.link(name)
		if p := l.parsed[name]; p != nil {
			for _, r := range p.references {
				used[r.name] = true
			}
		}
	}
	e := &Engine{rules: l.rules, texts: all, defaults: maps.Clone(defaults), overridden: maps.Clone(overrides)}
	for _, name := range slices.Sorted(maps.Keys(overrides)) {
		if _, known := defaults[name]; !known && !used[name] && !slices.Contains(obsolete, name) {
			e.unused = append(e.unused, name)
		}
	}
	return e, joinMistakes(l.mistakes)
}

// Unused returns the overrides without a default that no rule refers to. Some of them may be misspelt.
func (e *Engine) Unused() []string { return e.unused }

// maxMistakes limits the length of error messages.
const maxMistakes = 10

func joinMistakes(all []error) error {
	if n := len(all) - maxMistakes; n > 0 {
		all = append(all[:maxMistakes:maxMistakes], fmt.Errorf("and %d more mistakes", n))
	}
	return errors.Join(all...)
}

// linker connects the references between rules.
type linker struct {
	rules    map[string]check
	parsed   map[string]*parser
	total    map[string]int // checks of a rule with those that it refers to, or linking or refused
	mistakes []error
}

const (
	linking = -1 // link runs for this rule
	refused = -2 // the rule refuses every request
)

// refuse makes a rule refuse every request. err is nil if another rule has the mistake.
func (l *linker) refuse(name string, err error) {
	l.rules[name], l.total[name] = mistake{}, refused
	if err != nil {
		l.mistakes = append(l.mistakes, err)
	}
}

// link connects the references of a rule. With a refused one, it is refused too: "not" would make it a permission.
func (l *linker) link(name string) {
	if _, done := l.total[name]; done {
		return
	}
	l.total[name] = linking
	checks := l.parsed[name].checks
	for _, r := range l.parsed[name].references {
		if _, ok := l.rules[r.name]; !ok {
			l.refuse(name, fmt.Errorf("rule %q refers to the rule %q, which does not exist", name, r.name))
			return
		}
		if l.total[r.name] == linking {
			l.refuse(name, fmt.Errorf("rule %q refers to itself, directly or through other rules", name))
			return
		}
		l.link(r.name)
		//mutate:false TestRulesWithMistakesRefuse
		if l.total[r.name] == refused {
			l.refuse(name, nil)
			return
		}
		if checks += l.total[r.name]; checks > maxChecks {
			l.refuse(name, fmt.Errorf("rule %q consists of more than %d checks", name, maxChecks))
			return
		}
		r.rule = l.rules[r.name]
	}
	l.total[name] = checks
}

// Allows says whether a rule lets the caller act on the target; nil: one without attributes. It refuses actions
// without a rule, and tokens that AcceptsScope refuses.
func (e *Engine) Allows(rule string, c Credentials, t Target) bool {
	k, ok := e.rules[rule]
	return ok && e.AcceptsScope(&c) && k.eval(&c, t, nil)
}

// Explain evaluates a rule like Allows, and returns the checks that have influenced the result.
func (e *Engine) Explain(rule string, c Credentials, t Target) (allowed bool, why []Reason) {
	k, ok := e.rules[rule]
	switch {
	case !ok:
		return false, []Reason{{Check: rule, Values: "this rule does not exist"}}
	case !e.AcceptsScope(&c):
		return false, []Reason{{Check: rule, Values: "the token is not for a project"}}
	}
	allowed = k.eval(&c, t, (*reasons)(&why))
	return allowed, why
}

// Rule is a rule of an Engine.
type Rule struct {
	Name       string
	Text       string
	Overridden bool // true: the rule comes from the operator, not from the defaults
}

// Rules returns all rules in the order of their names.
func (e *Engine) Rules() (all []Rule) {
	for _, name := range slices.Sorted(maps.Keys(e.texts)) {
		r, _ := e.Rule(name)
		all = append(all, r)
	}
	return all
}

// Rule returns the rule with this name.
func (e *Engine) Rule(name string) (r Rule, ok bool) {
	text, ok := e.texts[name]
	_, overridden := e.overridden[name]
	return Rule{Name: name, Text: text, Overridden: overridden}, ok
}

// IsAdmin reports whether the caller is an admin. As in Glance, context_is_admin sees the caller also as the target.
func (e *Engine) IsAdmin(c Credentials) bool {
	return e.Allows("context_is_admin", c, callerTarget{&c})
}

// AcceptsScope reports whether the scope of the caller's token is accepted. The rules are for projects: a token for a
// domain or the system may have the role admin, but not for the images of all projects.
func (e *Engine) AcceptsScope(c *Credentials) bool {
	//mutate:true TestOnlyProjectScopeIsAccepted
	return e.anyScope || c.SystemScope == "" && c.DomainID == ""
}

// OwnerOnly reports whether the engine has the old default rules. They allow almost everything,
// because Glance then checks the owner of an image itself, also for changes of its members.
func (e *Engine) OwnerOnly() bool { return e.ownerOnly }
