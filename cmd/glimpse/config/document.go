package config

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"glimpse/registry/base/yamlfile"

	"go.yaml.in/yaml/v3"
)

// Document is a configuration file that a program changes. Values keep their text. Comments and anchors are dropped,
// because they can contain the secrets of removed keys.
type Document struct{ root *yaml.Node }

// NewDocument returns the keys of a file, with the values of the variables in environ.
func NewDocument(text []byte, environ []string) (*Document, error) {
	c := Default()
	if err := c.decode(text, ""); err != nil {
		return nil, err
	}
	d := &Document{&yaml.Node{Kind: yaml.MappingNode}}
	if content, _ := yamlfile.Parse(text); content != nil && content.Kind == yaml.MappingNode { // decode has returned the error
		d.root = expand(content)
	}
	if !d.Has("stores") {
		d.Put("stores", c.Stores)
	}
	paths := map[string]string{}
	for path := range c.byPath() {
		paths[envName(path)] = path
	}
	var sets []string
	for _, kv := range slices.Sorted(slices.Values(environ)) {
		name, value, _ := strings.Cut(kv, "=")
		path, ok := paths[name]
		if !ok {
			path, ok = c.findStoreKey(name)
		}
		if ok {
			sets = append(sets, path+"="+value)
		}
	}
	return d, d.Apply(sets)
}

// expand returns a copy without comments, in which aliases and merged sections are written out.
func expand(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return expand(n.Alias)
	}
	//mutate:replace cmd/glimpse/setup/invitation.TestInvitationHasOnlyStoresOfItsZone n.Value} => n.Value, LineComment: n.LineComment}
	plain := &yaml.Node{Kind: n.Kind, Style: n.Style, Tag: n.Tag, Value: n.Value}
	var merged []*yaml.Node
	for i := 0; i < len(n.Content); i++ {
		if n.Kind != yaml.MappingNode || i%2 == 1 || n.Content[i].ShortTag() != "!!merge" {
			plain.Content = append(plain.Content, expand(n.Content[i]))
			continue
		}
		i++
		if source := expand(n.Content[i]); source.Kind == yaml.SequenceNode {
			merged = source.Content
		} else {
			merged = []*yaml.Node{source}
		}
	}
	for _, section := range merged {
		for pair := range slices.Chunk(section.Content, 2) {
			if indexOfKey(plain, pair[0].Value) < 0 {
				plain.Content = append(plain.Content, pair...)
			}
		}
	}
	return plain
}

func indexOfKey(section *yaml.Node, name string) int {
	for i := 0; section.Kind == yaml.MappingNode && i < len(section.Content); i += 2 {
		if section.Content[i].Value == name {
			return i
		}
	}
	return -1
}

// Apply changes keys in the same way as --set.
func (d *Document) Apply(sets []string) error {
	for _, s := range sets {
		c := Default()
		if err := c.applySet(s); err != nil {
			return err
		}
		path, value, _ := strings.Cut(s, "=")
		if rest, ok := strings.CutPrefix(path, "stores."); ok {
			id, key, _ := strings.Cut(rest, ".")
			d.Put(path, c.Stores[id][key])
			continue
		}
		k := c.byPath()[path]
		if k.Value.Kind() == reflect.String {
			d.Put(k.Path, value)
		} else if content, _ := yamlfile.Parse([]byte(value)); content != nil { // applySet has returned the error
			d.Put(k.Path, content)
		}
	}
	return nil
}

// find returns the section of a key, and the position of the key in it, or -1.
func (d *Document) find(path string) (section *yaml.Node, i int) {
	next := d.root
	for name := range strings.SplitSeq(path, ".") {
		section = next
		if i = indexOfKey(section, name); i < 0 {
			return nil, -1
		}
		next = section.Content[i+1]
	}
	return section, i
}

// Has reports whether the document contains a key.
func (d *Document) Has(path string) bool {
	_, i := d.find(path)
	return i >= 0
}

// Text returns the value of a key, or "" for a missing key, a list or a section.
func (d *Document) Text(path string) string {
	if section, i := d.find(path); i >= 0 && section.Content[i+1].ShortTag() != "!!null" {
		return section.Content[i+1].Value
	}
	return ""
}

// Delete removes a key or a section.
func (d *Document) Delete(path string) {
	if section, i := d.find(path); i >= 0 {
		section.Content = slices.Delete(section.Content, i, i+2)
	}
}

// Put sets a key. The value is a basic type, a list, a map or a *yaml.Node.
func (d *Document) Put(path string, value any) {
	n, ok := value.(*yaml.Node)
	if !ok {
		n = new(yaml.Node)
		if err := n.Encode(value); err != nil {
			panic(fmt.Sprintf("%s has a type that YAML lacks", path))
		}
	}
	at := d.root
	for name := range strings.SplitSeq(path, ".") {
		if at.Kind != yaml.MappingNode {
			*at = yaml.Node{Kind: yaml.MappingNode}
		}
		i := indexOfKey(at, name)
		if i < 0 {
			i = len(at.Content)
			at.Content = append(at.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: name}, new(yaml.Node))
		}
		at = at.Content[i+1]
	}
	*at = *expand(n)
}

// ReplaceText replaces a text in all values.
func (d *Document) ReplaceText(old, text string) {
	var replace func(n *yaml.Node)
	replace = func(n *yaml.Node) {
		n.Value = strings.ReplaceAll(n.Value, old, text)
		for _, child := range n.Content {
			replace(child)
		}
	}
	replace(d.root)
}

// YAML returns the text of the file. It contains passwords.
func (d *Document) YAML() ([]byte, error) {
	var b bytes.Buffer
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	if err := e.Encode(d.root); err != nil {
		return nil, err
	}
	err := e.Close()
	return b.Bytes(), err
}
