package invitation

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"glimpse/backends/open"
	"glimpse/backends/swift"
	"glimpse/registry/base/configparser"
)

// selectAccounts removes the sections from the copies of Swift's config_file that only the stores of other zones name.
// Sections that no store names stay, because the locations of older images can name them.
func (m *maker) selectAccounts(kept map[string]open.Config) error {
	if len(m.result.StoreZones) == 0 {
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(kept)) {
		d, ok := kept[id].Driver.(*swift.Driver)
		if !ok || d.ConfigFile == "" {
			continue
		}
		key := "stores." + id + ".config_file"
		name := strings.TrimPrefix(m.Text(key), filesMark+"/")
		text := m.result.Files[name]
		file, err := configparser.Parse(text, nil)
		if err != nil {
			return fmt.Errorf("%s: %s: %w", key, d.ConfigFile, err)
		}
		own, others := namedSections(text, slices.Collect(maps.Values(kept))), namedSections(text, m.leftOut)
		var staying, omitted, texts []string
		for _, sec := range file.Sections {
			//mutate:false TestInvitationLacksSwiftAccountsOfOtherZones
			if others[sec.Name] && !own[sec.Name] {
				omitted = append(omitted, "["+sec.Name+"]")
				continue
			}
			staying, texts = append(staying, "["+sec.Name+"]"), append(texts, swift.FormatAccount(sec))
		}
		if file.Section(d.Reference) == nil {
			return fmt.Errorf("%s: %s lacks the section [%s], which default_swift_reference names", key, d.ConfigFile, d.Reference)
		}
		m.result.Files[name] = strings.Join(texts, "\n")
		m.note("these sections of %s stay, with their passwords: %s (%s)", d.ConfigFile, strings.Join(staying, ", "), key)
		if len(omitted) > 0 {
			m.note("these sections are left out, because only stores of other zones name them: %s (%s)", strings.Join(omitted, ", "), key)
		}
	}
	return nil
}

// namedSections returns the references of the stores whose config_file has this text. So links and copies count as the same file.
// A file that this machine can't read may be such a copy.
func namedSections(text string, stores []open.Config) map[string]bool {
	names := map[string]bool{}
	for _, s := range stores {
		if d, ok := s.Driver.(*swift.Driver); ok && d.ConfigFile != "" {
			if content, err := os.ReadFile(d.ConfigFile); err != nil || string(content) == text {
				names[d.Reference] = true
			}
		}
	}
	return names
}
