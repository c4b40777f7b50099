// Package policyfiles reads the policy files and the property protections for package policy. A running node follows
// changes of the files. An invalid, missing or half-written file never replaces the rules in force.
package policyfiles

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/access/policy"
	"glimpse/registry/base/configparser"
	"glimpse/registry/base/yamlfile"
)

// policyCheckInterval is the time between two checks of the policy files. Two must find a text: it may be half-written.
const policyCheckInterval = 500 * time.Millisecond

// policyText is the content of one file.
type policyText struct{ path, text string }

// Rules contains the rules of a running node. If changed files are invalid, the previous rules stay in force.
type Rules struct {
	auth     config.Auth
	defaults []string // default paths, which may be missing at the start
	log      *slog.Logger

	engine atomic.Pointer[policy.Engine]
	fault  atomic.Pointer[string] // see Fault

	mu    sync.Mutex   // held while the files are read
	inUse []policyText // texts of the current rules
}

// Open reads the policy files. After mistakes in rules, it returns an error and rules that refuse these requests.
func Open(c config.Config, log *slog.Logger) (*Rules, error) {
	p := &Rules{auth: c.Auth, defaults: c.DefaultPolicyPaths(), log: log}
	p.findFormerFile()
	texts, err := p.read()
	if err != nil {
		return nil, err
	}
	e, err := p.parse(texts)
	if e == nil {
		return nil, err
	}
	p.use(e, texts)
	return p, err
}

// findFormerFile selects policy.json if there is no policy.yaml. Like oslo.policy, it must not lose restrictions.
func (p *Rules) findFormerFile() {
	former := filepath.Join(filepath.Dir(p.auth.PolicyFile), "policy.json")
	if _, err := os.Stat(p.auth.PolicyFile); err == nil || !p.mayLack(p.auth.PolicyFile, err) {
		return
	}
	if _, err := os.Stat(former); err == nil {
		p.auth.PolicyFile = former
	}
}

// Load returns the policy rules for commands. If rules have mistakes, it returns the rules and an error.
func Load(c config.Config) (*policy.Engine, error) {
	p, err := Open(c, slog.New(slog.DiscardHandler))
	if p == nil {
		return nil, err
	}
	return p.Engine(), err
}

// Engine returns the current rules.
func (p *Rules) Engine() *policy.Engine { return p.engine.Load() }

// Fault returns the reason why the rules in force are not those of the files, or "". Such files also make each reload fail.
func (p *Rules) Fault() string {
	if text := p.fault.Load(); text != nil {
		return *text
	}
	return ""
}

// Prepare checks the policy files. The returned function puts their rules into force.
func (p *Rules) Prepare() (use func(), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	texts, err := p.read()
	if err != nil {
		return nil, err
	}
	e, err := p.parse(texts)
	if err != nil {
		return nil, err
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.use(e, texts)
	}, nil
}

// use puts rules into force.
func (p *Rules) use(e *policy.Engine, texts []policyText) {
	p.engine.Store(e)
	p.fault.Store(nil)
	p.inUse = texts
	for _, t := range texts {
		if names := rulesWithoutValue(t.text); len(names) > 0 && t.path != p.auth.PropertyProtectionFile {
			p.log.Warn("as in Glance, a policy rule without a value allows everybody",
				"file", t.path, "rules", strings.Join(names[:min(len(names), 20)], " "),
				"remedy", `write "@" for everybody, or "!" for nobody`)
		}
	}
	if names := e.Unused(); len(names) > 0 {
		p.log.Warn("these policy rules have no effect, because the Image API has no such rules, "+
			"and no other rule refers to them", "rules", strings.Join(names[:min(len(names), 20)], " "),
			"count", len(names), "remedy", "check whether their names are misspelt")
	}
	if names := e.UnclearPermissions(); len(names) > 0 {
		p.log.Warn("as in Glance, a # or ; or quote in these property protections belongs to the name of a role",
			"permissions", strings.Join(names[:min(len(names), 20)], " "),
			"remedy", "write commas between roles, and comments in lines of their own")
	}
}

// Watch applies changes of the policy files until ctx ends.
func (p *Rules) Watch(ctx context.Context) {
	tick := time.Tick(policyCheckInterval)
	var last policyState
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
			last = p.check(last)
		}
	}
}

// policyState is the state of the policy files at one moment.
type policyState struct {
	texts   []policyText
	problem string // error while reading the files, or ""
	handled bool   // the log contains this state
}

// check reads the files once. It applies and logs a change that the previous check has found, too.
func (p *Rules) check(last policyState) policyState {
	p.mu.Lock()
	defer p.mu.Unlock()
	texts, err := p.read()
	now := policyState{texts: texts}
	if err != nil {
		now.problem = err.Error()
	}
	if err == nil && slices.Equal(texts, p.inUse) {
		p.fault.Store(nil)
		now.handled = true
		return now
	}
	if now.problem != last.problem || !slices.Equal(now.texts, last.texts) {
		return now
	}
	if last.handled {
		return last
	}
	var e *policy.Engine
	if err == nil {
		//mutate:replace cmd/glimpse/node.TestPolicyFilesDecideAboutRequests err == nil { => e != nil {
		if e, err = p.parse(texts); err == nil {
			p.use(e, texts)
		}
	}
	//mutate:false cmd/glimpse/commands.TestRemovedPolicyFileIsAProblem
	if err != nil {
		text, _, _ := strings.Cut(err.Error(), "\n")
		p.fault.Store(&text)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		p.log.Error("a policy file is missing; the previous rules stay in force. Restore it before the next restart: the node would not start, or start without the rules of this file", "error", err)
	case err != nil && e != nil:
		p.log.Error("the changed policy files have mistakes; the previous rules stay in force. Correct the files before the next restart, after which the node would refuse all requests that need these rules", "error", err)
	case err != nil:
		p.log.Error("the changed policy files are invalid; the previous rules stay in force. Correct the files before the next restart, which would fail", "error", err)
	default:
		p.log.Info("the policy files have changed: the new rules are in force", "policy_file", p.auth.PolicyFile)
	}
	now.handled = true
	return now
}

// parse returns an error and rules if only single rules have mistakes.
func (p *Rules) parse(texts []policyText) (*policy.Engine, error) {
	c := policy.Config{
		//mutate:replace cmd/glimpse/node.TestPolicyFilesDecideAboutRequests !p.auth.EnforceNewDefaults => true
		//mutate:replace cmd/glimpse/node.TestPolicyFilesDecideAboutRequests !p.auth.EnforceScope => true
		Overrides: map[string]string{}, OldDefaults: !p.auth.EnforceNewDefaults, AnyScope: !p.auth.EnforceScope,
		PropertiesByPolicy: p.auth.PropertyProtectionRuleFormat == "policies",
	}
	for _, t := range texts {
		var err error
		if t.path == p.auth.PropertyProtectionFile {
			//mutate:replace cmd/glimpse/node.TestPolicyFilesDecideAboutRequests c.Properties, err => _, err
			c.Properties, err = decodePropertyProtections(t.text)
		} else {
			var rules map[string]string
			rules, err = decodePolicy(t.text)
			maps.Copy(c.Overrides, rules)
		}
		if err != nil {
			return nil, fmt.Errorf("policy file %s: %w", t.path, err)
		}
	}
	e, err := policy.Configure(c)
	if err != nil {
		return e, fmt.Errorf("policy file %s: %w", p.sources(texts), err)
	}
	return e, nil
}

func (p *Rules) sources(texts []policyText) string {
	var paths []string
	for _, t := range texts {
		paths = append(paths, t.path)
	}
	return strings.Join(paths, ", ")
}

// read returns the policy file, then the files of each directory, then the property protections. Later rules win.
func (p *Rules) read() ([]policyText, error) {
	paths := []string{p.auth.PolicyFile}
	//mutate:replace cmd/glimpse/node.TestPolicyFilesDecideAboutRequests p.auth.PolicyDirs => p.auth.PolicyDirs[:0]
	for _, dir := range p.auth.PolicyDirs {
		files, err := policyFiles(dir)
		if err != nil && !p.mayLack(dir, err) {
			return nil, fmt.Errorf("auth.policy_dirs: %w", err)
		}
		paths = append(paths, files...)
	}
	var texts []policyText
	for _, path := range append(paths, p.auth.PropertyProtectionFile) {
		if path == "" {
			continue
		}
		b, err := os.ReadFile(path)
		if err != nil && p.mayLack(path, err) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("policy file: %w", err)
		}
		texts = append(texts, policyText{path, string(b)})
	}
	return texts, nil
}

// mayLack reports whether an error only means that a default path does not exist. Other missing paths are probably
// misspelt. A path with current rules must exist, because an unmounted volume must not remove restrictions.
func (p *Rules) mayLack(path string, err error) bool {
	return errors.Is(err, fs.ErrNotExist) && slices.Contains(p.defaults, path) && !p.uses(path)
}

// uses reports whether current rules come from this file or directory.
func (p *Rules) uses(path string) bool {
	return slices.ContainsFunc(p.inUse, func(t policyText) bool { return t.path == path || filepath.Dir(t.path) == filepath.Clean(path) })
}

// policyFiles lists the files of a policy directory by name. Like oslo.policy, it ignores hidden files and folders.
func policyFiles(dir string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if strings.HasPrefix(e.Name(), ".") {
			continue
		}
		if info, err := os.Stat(path); err == nil && info.IsDir() { // Kubernetes mounts files as symbolic links
			continue
		}
		paths = append(paths, path)
	}
	return paths, err
}

// decodePolicy reads a policy file in YAML or JSON.
func decodePolicy(text string) (map[string]string, error) {
	parsed, err := yamlfile.Parse([]byte(text))
	if err != nil || parsed == nil {
		return nil, err
	}
	var content any
	if err := parsed.Decode(&content); err != nil || content == nil {
		return nil, err
	}
	lines, ok := content.(map[string]any)
	if !ok {
		return nil, errors.New("the file must consist of lines of the form name: \"rule\"")
	}
	rules := map[string]string{}
	for name, v := range lines {
		if rules[name], ok = ruleText(v); !ok {
			return nil, fmt.Errorf("rule %q must be text in quotes", name)
		}
	}
	return rules, nil
}

// rulesWithoutValue returns the rules of a valid policy file that have only a name, for example before a comment.
func rulesWithoutValue(text string) (names []string) {
	var rules map[string]any
	if parsed, _ := yamlfile.Parse([]byte(text)); parsed == nil || parsed.Decode(&rules) != nil {
		return nil
	}
	maps.DeleteFunc(rules, func(_ string, rule any) bool { return rule != nil })
	return slices.Sorted(maps.Keys(rules))
}

// ruleText returns the text of a rule. In an old form, it is a list of alternatives, each with a list of checks.
func ruleText(v any) (string, bool) {
	if v == nil {
		return "", true
	}
	list, ok := v.([]any)
	if !ok {
		return plainText(v)
	}
	text, ok := joinRules(list, " or ", func(v any) (string, bool) {
		if checks, ok := v.([]any); ok {
			return joinRules(checks, " and ", plainText)
		}
		return plainText(v)
	})
	if text == "" && len(list) > 0 {
		text = "!"
	}
	return text, ok
}

func plainText(v any) (string, bool) {
	s, ok := v.(string)
	return s, ok
}

func joinRules(list []any, operator string, text func(any) (string, bool)) (string, bool) {
	var parts []string
	for _, v := range list {
		s, ok := text(v)
		if !ok {
			return "", false
		}
		if s != "" {
			parts = append(parts, s)
		}
	}
	return strings.Join(parts, operator), true
}

// decodePropertyProtections reads Glance's property_protection_file: a regular expression, and a rule for each action.
func decodePropertyProtections(text string) (rules []policy.PropertyRule, err error) {
	f, err := configparser.Parse(text, nil)
	if err != nil {
		return nil, err
	}
	for _, section := range f.Sections {
		r := policy.PropertyRule{Names: section.Name, Allowed: map[policy.PropertyAction]string{}}
		for _, action := range policy.PropertyActions {
			value, ok, err := section.Get(string(action))
			if err != nil {
				return nil, err
			}
			if !ok {
				return nil, fmt.Errorf("line %d: [%s] lacks the key %s", section.Line, section.Name, action)
			}
			r.Allowed[action] = value
		}
		rules = append(rules, r)
	}
	if len(rules) == 0 {
		return nil, errors.New("the file protects no properties: it has no section")
	}
	return rules, nil
}
