package imageapi

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"go.yaml.in/yaml/v3"

	"glimpse/registry/base/usertext"
	"glimpse/registry/base/yamlfile"
)

// asWritten returns the content of a file with the text of all values: YAML would read the password 0123 as a number.
func asWritten(n *yaml.Node, depth int) any {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	switch {
	case depth > 10 || n.Kind == yaml.ScalarNode && n.Tag == "!!null":
		return ""
	case n.Kind == yaml.SequenceNode:
		var list []any
		for _, v := range n.Content {
			list = append(list, asWritten(v, depth+1))
		}
		return list
	case n.Kind == yaml.MappingNode:
		var keys map[string]yaml.Node
		_ = n.Decode(&keys) // a key that is no text has no meaning here
		all := map[string]any{}
		for k, v := range keys {
			all[k] = asWritten(&v, depth+1)
		}
		return all
	}
	return n.Value
}

// jsonAsWritten is asWritten for JSON: a number keeps its digits.
var jsonAsWritten = json.WithUnmarshalers(json.UnmarshalFromFunc(func(d *jsontext.Decoder, v *any) error {
	if kind := d.PeekKind(); kind == '{' || kind == '[' {
		return errors.ErrUnsupported // the library decodes it
	}
	token, err := d.ReadToken()
	if *v = ""; err == nil && token.Kind() != 'n' {
		*v = token.String()
	}
	return err
}))

// parseClouds returns the content of a file. The name of the file decides the format, as in openstacksdk.
func parseClouds(file string, text []byte) (written any, err error) {
	if yamlfile.IsJSON(file) {
		err = yamlfile.DecodeJSON(text, &written, jsonAsWritten)
		return written, err
	}
	content, err := yamlfile.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%w%s", err, hintForLine(usertext.Decode(text)))
	}
	if content == nil {
		return nil, nil
	}
	return asWritten(content, 0), nil
}

func expandHome(path string) string {
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		if home, err := os.UserHomeDir(); err == nil {
			return filepath.Join(home, rest)
		}
	}
	return path
}

// cloudFiles returns the paths where openstacksdk looks for a file such as clouds.yaml, in its order.
func cloudFiles(name string) (paths []string) {
	variable := map[string]string{
		"clouds": "OS_CLIENT_CONFIG_FILE", "secure": "OS_CLIENT_SECURE_FILE", "clouds-public": "OS_CLIENT_VENDOR_FILE",
	}[name]
	if file := getVariable(variable); file != "" {
		paths = append(paths, file)
	}
	folders := []string{"."}
	if own, err := os.UserConfigDir(); err == nil {
		folders = append(folders, filepath.Join(own, "openstack"))
	}
	if home := cmp.Or(os.Getenv("SNAP_REAL_HOME"), os.Getenv("HOME")); home != "" {
		folders = append(folders, filepath.Join(home, ".config", "openstack"))
	}
	for _, site := range filepath.SplitList(cmp.Or(os.Getenv("XDG_CONFIG_DIRS"), "/etc/xdg")) {
		folders = append(folders, filepath.Join(site, "openstack"))
	}
	for _, folder := range append(folders, "/etc/openstack") {
		for _, extension := range []string{".yaml", ".yml", ".json"} {
			paths = append(paths, filepath.Join(folder, name+extension))
		}
	}
	return paths
}

// readClouds returns a section of the first file with this name that can be read. file is "" if there is none.
func readClouds(name, section string) (clouds settings, file string, err error) {
	for _, file := range cloudFiles(name) {
		text, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) {
			continue
		}
		if err != nil {
			return nil, file, err
		}
		written, err := parseClouds(file, text)
		if err != nil {
			return nil, file, fmt.Errorf("%s: %w", file, err)
		}
		all, _ := written.(map[string]any)
		if err := cmp.Or(checkSection("the file", written), checkSection(section, all[section])); err != nil {
			return nil, file, fmt.Errorf("%s: %w", file, err)
		}
		return settings(all).section(section), file, nil
	}
	return nil, "", nil
}

// readCloud returns a cloud of clouds.yaml, with its secrets in secure.yaml and the values of its provider.
func readCloud(name string, warn warner) (settings, error) {
	all, file, err1 := readClouds("clouds", "clouds")
	secure, secureFile, err2 := readClouds("secure", "clouds")
	public, publicFile, err3 := readClouds("clouds-public", "public-clouds")
	err4, err5 := checkCloud(file, "clouds."+name, all[name]), checkCloud(secureFile, "clouds."+name, secure[name])
	switch err := errors.Join(err1, err2, err3, err4, err5); {
	case err != nil:
		return nil, err
	case all.section(name) != nil || secure.section(name) != nil:
	case file == "":
		return nil, fmt.Errorf("found no clouds.yaml for the cloud %q in this folder, in ~/.config/openstack or in /etc/openstack", name)
	default:
		return nil, fmt.Errorf("%s has no cloud %q; its clouds are %q", file, name, slices.Sorted(maps.Keys(all)))
	}
	own := all.section(name).with(secure.section(name))
	profile := own.text("profile", "cloud")
	if err := checkCloud(publicFile, "public-clouds."+profile, public[profile]); err != nil {
		return nil, err
	}
	if profile != "" && public.section(profile) == nil {
		warn.printf("the profile %q is ignored, because it is not in clouds-public.yaml", profile)
	}
	provider := public.section(profile).with()
	if own.text("region_name") != "" && own["regions"] == nil {
		delete(provider, "regions")
	}
	return provider.with(own), nil
}

// CloudNames returns the names in clouds.yaml. It returns none if there is no valid file.
func CloudNames() []string {
	all, _, _ := readClouds("clouds", "clouds")
	return slices.Sorted(maps.Keys(all))
}
