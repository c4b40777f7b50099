package invitation

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"glimpse/backends/open"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/policyfiles"
	"glimpse/registry/base/settings"
	"glimpse/registry/image"
)

// filesMark stands for the folder of the files, which only the new node knows.
const filesMark = "/FILES_OF_THE_INVITATION"

// machineFiles matches the keys whose files belong to one machine. The paths travel, and the files don't. Ceph's tools
// maintain the configuration of Ceph, with the keyring that it names.
var machineFiles = regexp.MustCompile(`^(listen\.(tls|ops_tls)\.(cert|key)|stores\.[^.]+\.conf)$`)

// databaseFile matches a parameter of registry.url that names a file.
var databaseFile = regexp.MustCompile(`([?&](ssl_ca|ssl_cert|ssl_key)=)([^&]+)`)

// addFiles adds the files that the keys name, and changes the keys to the copies.
func (m *maker) addFiles(c config.Config, stores map[string]open.Config) error {
	keys := settings.Keys(&c)
	for _, id := range slices.Sorted(maps.Keys(stores)) {
		for _, k := range settings.Keys(stores[id].Driver) {
			k.Path = "stores." + id + "." + k.Path
			keys = append(keys, k)
		}
	}
	var errs []error
	for _, k := range keys {
		if k.Tag.Get("is") != "file" || strings.HasPrefix(k.Path, "cluster.") || k.Path == "api.disable_by_file_path" {
			continue
		}
		if k.Value.Kind() == reflect.Slice {
			errs = append(errs, m.addFilesOfKey(c, k.Path, k.Value.Interface().([]string), true))
		} else if file := k.Value.String(); file != "" {
			errs = append(errs, m.addFilesOfKey(c, k.Path, []string{file}, false))
		}
	}
	if address := m.Text("registry.url"); databaseFile.MatchString(address) {
		m.Put("registry.url", databaseFile.ReplaceAllStringFunc(address, func(parameter string) string {
			parts := databaseFile.FindStringSubmatch(parameter)
			name := "registry.url/" + parts[2] + ".pem"
			if err := m.addFile(name, image.Unescape(strings.ReplaceAll(parts[3], "+", " "))); err != nil {
				errs = append(errs, fmt.Errorf("registry.url: %w", err))
			}
			return parts[1] + filesMark + "/" + name
		}))
	}
	return errors.Join(errs...)
}

func (m *maker) addFilesOfKey(c config.Config, key string, files []string, isList bool) error {
	//mutate:false TestKeysOfOtherMachinesDoNotTravel
	if machineFiles.MatchString(key) {
		m.Put(key, files[0])
		if m.HTTPSFile == "" || !strings.HasPrefix(key, "listen.tls.") {
			m.note("the machine needs its own %s (%s)", files[0], key)
		}
		return nil
	}
	var copies []string
	for i, file := range files {
		if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) && slices.Contains(c.DefaultPolicyPaths(), file) {
			continue
		}
		name := path.Join(key, filepath.Base(file))
		if isList {
			name = path.Join(key, fmt.Sprint(i+1, "-", filepath.Base(file)))
		}
		if err := m.addFile(name, file); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		copies = append(copies, filesMark+"/"+name)
	}
	switch {
	case len(copies) == 0 && len(files) > 0:
		m.Delete(key) // only the default may be missing
	case len(copies) == 0:
	case isList:
		m.Put(key, copies)
	default:
		m.Put(key, copies[0])
	}
	return nil
}

// addSource records the original of a copy. The inviting node may use a copy itself.
func (m *maker) addSource(name, file string) {
	for _, c := range policyfiles.Copies(m.Source) {
		if c.Path == file {
			file = c.Source
		}
	}
	if m.result.Sources == nil {
		m.result.Sources = map[string]string{}
	}
	m.result.Sources[name] = cmp.Or(policyfiles.SourceOf(file), file)
}

// addFile adds a file, or the files of a folder. A node reads neither hidden files nor deeper folders.
func (m *maker) addFile(name, file string) error {
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	if original, err := filepath.Abs(file); err == nil {
		m.addSource(name, original)
	}
	if !info.IsDir() {
		return m.addContent(name, file, info)
	}
	m.result.Files[name+"/"] = ""
	entries, err := os.ReadDir(file)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") {
			continue
		}
		inner := filepath.Join(file, e.Name())
		info, err := os.Stat(inner)
		if err == nil && !info.IsDir() {
			err = m.addContent(path.Join(name, e.Name()), inner, info)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (m *maker) addContent(name, file string, info fs.FileInfo) error {
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is no regular file", file)
	}
	if info.Size() > MaxSize {
		return errTooLarge
	}
	content, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	//mutate:false TestKeyOfCADoesNotTravel
	if m.authority.IsKeyIn(content) {
		return fmt.Errorf("%s contains the key of the CA, which must stay on this machine: move the key", file)
	}
	m.result.Files[name] = string(content)
	return nil
}

// placeFiles changes the keys to the folder that has the files of the invitation.
func placeFiles(d *config.Document, folder string) {
	if address := d.Text("registry.url"); address != "" {
		escaped := strings.ReplaceAll(url.QueryEscape(folder), "%2F", "/")
		d.Put("registry.url", strings.ReplaceAll(address, filesMark, escaped))
	}
	d.ReplaceText(filesMark, folder)
}
