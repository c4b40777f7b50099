package policy

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// Limits of a rule's text, far above the needs of a deployment.
const (
	maxRule  = 1 << 20 // bytes
	maxDepth = 64      // nested parentheses and nots
)

// parser reads a rule in the language of oslo.policy:
//
//	expr  = term { "or" term }
//	term  = factor { "and" factor }
//	factor = "not" factor | "(" expr ")" | check
//	check = "@" | "!" | kind ":" match
//
// "and" binds tighter than "or", and keywords may be written in any case. As in
// oslo.policy, white space separates tokens also inside quotes, and parentheses count
// only at the ends of a word.
type parser struct {
	tokens     []string
	next       int
	checks     int // without those of other rules
	references []*reference
}

// parseRule reads a rule. An empty rule allows everything.
func parseRule(rule string) (check, *parser, error) {
	if rule == "" {
		return constant(true), &parser{checks: 1}, nil
	}
	if len(rule) > maxRule {
		return nil, nil, fmt.Errorf("the rule is longer than %d bytes", maxRule)
	}
	p := &parser{tokens: tokenize(rule)}
	c, err := p.parseOr(0)
	if err == nil && p.next < len(p.tokens) {
		err = fmt.Errorf("unexpected %q", p.tokens[p.next])
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%w in %q", err, rule)
	}
	return c, p, nil
}

func tokenize(rule string) (tokens []string) {
	for _, word := range strings.FieldsFunc(rule, func(r rune) bool { return unicode.IsSpace(r) || r >= 0x1c && r <= 0x1f }) {
		rest := strings.TrimLeft(word, "(")
		body := strings.TrimRight(rest, ")")
		for range len(word) - len(rest) {
			tokens = append(tokens, "(")
		}
		if body != "" {
			tokens = append(tokens, body)
		}
		for range len(rest) - len(body) {
			tokens = append(tokens, ")")
		}
	}
	return tokens
}

func (p *parser) nextIs(keyword string) bool {
	return p.next < len(p.tokens) && strings.EqualFold(p.tokens[p.next], keyword)
}

func (p *parser) parseOr(depth int) (check, error) { return p.parseList(depth, "or", p.parseAnd) }

func (p *parser) parseAnd(depth int) (check, error) {
	return p.parseList(depth, "and", p.parseOperand)
}

// parseList reads one or more operands with the keyword between them.
func (p *parser) parseList(depth int, keyword string, operand func(int) (check, error)) (check, error) {
	l := list{all: keyword == "and"}
	for {
		c, err := operand(depth)
		if err != nil {
			return nil, err
		}
		l.checks = append(l.checks, c)
		if !p.nextIs(keyword) {
			break
		}
		p.next++
	}
	if len(l.checks) == 1 {
		return l.checks[0], nil
	}
	return l, nil
}

func (p *parser) parseOperand(depth int) (check, error) {
	if depth > maxDepth {
		return nil, fmt.Errorf("more than %d nested parentheses", maxDepth)
	}
	if p.next == len(p.tokens) {
		return nil, errors.New("unexpected end")
	}
	token := p.tokens[p.next]
	p.next++
	switch strings.ToLower(token) {
	case "not":
		c, err := p.parseOperand(depth + 1)
		return negation{c}, err
	case "(":
		c, err := p.parseOr(depth + 1)
		if err != nil {
			return nil, err
		}
		if !p.nextIs(")") {
			return nil, errors.New("a parenthesis is not closed")
		}
		p.next++
		return c, nil
	case ")", "and", "or":
		return nil, fmt.Errorf("unexpected %q", token)
	}
	p.checks++
	return p.parseCheck(token)
}

var (
	literal    = regexp.MustCompile(`^(?:'([^'"\\]*)'|"([^'"\\]*)"|(True|False|None|0|-?[1-9][0-9]*))$`)
	credential = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.-]*$`)
)

// parseCheck reads "@", "!" or kind:match.
func (p *parser) parseCheck(token string) (check, error) {
	switch token {
	case "@":
		return constant(true), nil
	case "!":
		return constant(false), nil
	}
	kind, match, ok := strings.Cut(token, ":")
	if !ok {
		return nil, fmt.Errorf("%q is not a check of the form kind:match", token)
	}
	if kind == "rule" {
		r := &reference{name: match}
		p.references = append(p.references, r)
		return r, nil
	}
	text, err := parseTemplate(match)
	if err != nil {
		return nil, err
	}
	if m := literal.FindStringSubmatch(kind); m != nil {
		return literalCheck{text: m[1] + m[2] + m[3], match: text}, nil
	}
	switch {
	case kind == "role":
		return roleCheck{match: text}, nil
	case kind == "http", kind == "https":
		return nil, fmt.Errorf("%q asks another server, which Glimpse does not support", token)
	case !credential.MatchString(kind):
		return nil, fmt.Errorf("%q does not begin with a credential, or with a constant in quotes", token)
	}
	return credentialCheck{name: kind, match: text}, nil
}

// template is the right side of a check. %(name)s stands for an attribute of the target, and %% for a percent sign.
type template []piece

// piece is a text, or the name of an attribute.
type piece struct {
	text string
	name string // "": it is a text
}

func parseTemplate(s string) (template, error) {
	var t template
	for {
		text, rest, found := strings.Cut(s, "%")
		if text != "" {
			t = append(t, piece{text: text})
		}
		if !found {
			return t, nil
		}
		if after, ok := strings.CutPrefix(rest, "%"); ok {
			t = append(t, piece{text: "%"})
			s = after
			continue
		}
		name, after, closed := strings.Cut(rest, ")s")
		name, opened := strings.CutPrefix(name, "(")
		if !opened || !closed || name == "" || strings.ContainsAny(name, "()") {
			return nil, fmt.Errorf("%q has a percent sign that begins neither %%(name)s nor %%%%", s)
		}
		t = append(t, piece{name: name})
		s = after
	}
}

// String returns the text as the rule contains it.
func (t template) String() string {
	var b strings.Builder
	for _, p := range t {
		if p.name != "" {
			b.WriteString("%(" + p.name + ")s")
		} else {
			b.WriteString(strings.ReplaceAll(p.text, "%", "%%"))
		}
	}
	return b.String()
}

// expand returns false if the target lacks one of the attributes.
func (t template) expand(target Target) (string, bool) {
	if len(t) == 1 && t[0].name != "" { // almost every template
		return attributeOf(target, t[0].name)
	}
	var b strings.Builder
	for _, p := range t {
		text, ok := p.text, true
		if p.name != "" {
			text, ok = attributeOf(target, p.name)
		}
		if !ok {
			return "", false
		}
		b.WriteString(text)
	}
	return b.String(), true
}

func attributeOf(t Target, name string) (string, bool) {
	if t == nil {
		return "", false
	}
	return t.Attribute(name)
}
