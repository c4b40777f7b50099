package imageapi

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// YAML reads many mistakes, such as password:x, as a valid text. The errors here repeat only the names of known keys,
// because any other text of the file can be a secret.

// knownKeys is a pattern for the keys that an error may name.
var knownKeys = strings.Join(authKeys, "|") + "|clouds|auth|auth_type|region_name|interface|profile|cacert|verify"

var (
	lineWithoutSpace = regexp.MustCompile(`(?m)^[ \t]*(` + knownKeys + `):\S`)
	keyWithValue     = regexp.MustCompile(`^(` + knownKeys + `)[:= ]`)
	// A line that is indented too far continues the text above it.
	continuedBySecret = regexp.MustCompile(`\s(` + strings.Join(secretKeys, "|") + `)[:=]`)
	secretKeys        = []string{"password", "passcode", "token", "application_credential_secret"}
)

func hintForKey(key string) string {
	return fmt.Sprintf(`write "%s: VALUE", with a colon and a space after the key`, key)
}

// hintForLine returns a supplement for the error of a file that is not valid YAML, or "".
func hintForLine(text []byte) string {
	at := lineWithoutSpace.FindSubmatchIndex(text)
	if at == nil {
		return ""
	}
	line := 1 + bytes.Count(text[:at[2]], []byte("\n"))
	return fmt.Sprintf(". In line %d, %s", line, hintForKey(string(text[at[2]:at[3]])))
}

// checkSection returns an error unless v is a section or empty.
func checkSection(path string, v any) error {
	switch v := v.(type) {
	case []any:
		if len(v) == 0 {
			return nil
		}
		return fmt.Errorf("%s is a list, but must be a section. Remove the - before its keys, or the brackets", path)
	case string:
		if v == "" {
			return nil
		}
		key := "KEY"
		if m := keyWithValue.FindStringSubmatch(v); m != nil {
			key = m[1]
		}
		return fmt.Errorf("%s is a text, but must be a section. In it, %s", path, hintForKey(key))
	}
	return nil
}

// checkCloud returns the first mistake in the entry of a cloud. The other clouds of the file don't stop a login.
func checkCloud(file, path string, cloud any) error {
	if err := checkCloudValues(path, cloud); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

func checkCloudValues(path string, v any) error {
	cloud, _ := v.(map[string]any)
	auth := settings(cloud).section("auth")
	err := cmp.Or(checkSection(path, v), checkSection(path+".auth", cloud["auth"]),
		checkEntries(path, cloud), checkEntries(path+".auth", auth))
	for _, key := range authKeys {
		if _, isText := auth[key].(string); !isText && auth[key] != nil && key != "auth_methods" {
			err = cmp.Or(err, fmt.Errorf("%s.auth.%s must be a text. Write its value in quotes", path, key))
		}
	}
	regions, _ := cloud["regions"].([]any)
	for i, entry := range regions {
		if region, ok := entry.(map[string]any); ok {
			err = cmp.Or(err, checkCloudValues(fmt.Sprintf("%s.regions[%d].values", path, i), region["values"]))
		}
	}
	return err
}

// checkEntries finds entries that YAML has read as one key, as in {password:x}, or as a part of another value.
// Other messages would show these keys and values.
func checkEntries(path string, section settings) error {
	for _, key := range slices.Sorted(maps.Keys(section)) {
		if m := keyWithValue.FindStringSubmatch(key); m != nil {
			return fmt.Errorf("%s: %s", path, hintForKey(m[1]))
		}
		isShown := slices.Contains(strings.Split(knownKeys, "|"), key) && !slices.Contains(secretKeys, key)
		if m := continuedBySecret.FindStringSubmatch(section.text(key)); m != nil && isShown {
			return fmt.Errorf("%s.%s continues in the line of %s. Indent both keys equally, and %s",
				path, key, m[1], hintForKey(m[1]))
		}
	}
	return nil
}
