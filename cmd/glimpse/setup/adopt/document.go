package adopt

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"glimpse/cmd/glimpse/config"
	"glimpse/registry/base/yamlfile"

	"go.yaml.in/yaml/v3"
)

// document is a configuration file in which each key has a comment.
type document struct {
	header string
	keys   []documentKey
}

type documentKey struct {
	path    string // such as auth.keystone.auth_url
	value   *yaml.Node
	comment string
}

// set adds a key, or replaces its value. The value is a basic type, a list, a map or a *yaml.Node.
func (d *document) set(path string, value any, comment string) {
	n, ok := value.(*yaml.Node)
	if !ok {
		n = new(yaml.Node)
		if err := n.Encode(value); err != nil {
			panic(err) // the converter uses only types that YAML has
		}
	}
	if n.Kind != yaml.ScalarNode {
		n.Style = yaml.FlowStyle
	}
	k := documentKey{path, n, comment}
	if i := d.index(path); i >= 0 {
		d.keys[i] = k
		return
	}
	d.keys = append(d.keys, k)
}

func (d *document) index(path string) int {
	return slices.IndexFunc(d.keys, func(k documentKey) bool { return k.path == path })
}

// find returns the value of section.key, also if the whole section is one value. nil: the document lacks the key.
func (d *document) find(path string) *yaml.Node {
	if i := d.index(path); i >= 0 {
		return d.keys[i].value
	}
	section, key, _ := strings.Cut(path, ".")
	var values map[string]yaml.Node
	if i := d.index(section); i >= 0 && d.keys[i].value.Decode(&values) == nil {
		if n, ok := values[key]; ok {
			return &n
		}
	}
	return nil
}

// override sets a key from key=value, in which the value is YAML. Errors lack the value, which may be a password.
func (d *document) override(set, comment string) error {
	path, text, ok := strings.Cut(set, "=")
	if !ok || path == "" {
		return fmt.Errorf("%s: %w", comment, errSet)
	}
	_, notAddress := netip.ParseAddrPort(text)
	if notAddress == nil && text[0] == '[' { // YAML would read an address of IPv6 as a list
		text = strconv.Quote(text)
	}
	value, err := yamlfile.Parse([]byte(text))
	if err != nil {
		return fmt.Errorf("%s %s: the value is not YAML, or must be in quotes", comment, path)
	}
	if value == nil {
		value = &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str"}
	}
	d.keys = slices.DeleteFunc(d.keys, func(k documentKey) bool { return overlap(k.path, path) })
	d.set(path, value, comment)
	return nil
}

// encode returns the YAML text. The keys have the same order as in config.Config.
func (d *document) encode() ([]byte, error) {
	rank := map[string]int{}
	var defaults config.Config
	for i, path := range defaults.Keys() {
		rank[path] = i
	}
	rankOf := func(k documentKey) int {
		if strings.HasPrefix(k.path, "stores.") {
			return rank["stores"]
		}
		return rank[k.path]
	}
	sorted := slices.Clone(d.keys)
	slices.SortStableFunc(sorted, func(a, b documentKey) int { return rankOf(a) - rankOf(b) })
	root := &yaml.Node{Kind: yaml.MappingNode}
	for _, k := range sorted {
		addKey(root, strings.Split(k.path, "."), k)
	}
	for i := 2; i < len(root.Content); i += 2 {
		root.Content[i].HeadComment = "\n" // an empty line between the sections
	}
	var b bytes.Buffer
	for line := range strings.SplitSeq(d.header, "\n") {
		fmt.Fprintf(&b, "# %s\n", line)
	}
	b.WriteByte('\n')
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	if err := e.Encode(root); err != nil {
		return nil, err
	}
	return b.Bytes(), e.Close()
}

func addKey(section *yaml.Node, path []string, k documentKey) {
	name := &yaml.Node{}
	name.SetString(path[0])
	if len(path) == 1 {
		value := *k.value
		value.LineComment = k.comment
		section.Content = append(section.Content, name, &value)
		return
	}
	for i := 0; i < len(section.Content); i += 2 {
		if section.Content[i].Value == path[0] {
			addKey(section.Content[i+1], path[1:], k)
			return
		}
	}
	next := &yaml.Node{Kind: yaml.MappingNode}
	section.Content = append(section.Content, name, next)
	addKey(next, path[1:], k)
}
