package imageapi

import (
	"strings"
	"testing"
)

const cloudWithoutPassword = "clouds: {c: {profile: p, auth: {auth_url: HTTP/identity, user_id: u, project_id: p}}}"

func TestMistakeInCloudNamesFileAndKeyButNoSecret(t *testing.T) {
	c := newFakeCloud(t)
	const auth, hint = "SECTION:\n  NAME:\n    auth:\n      ", `write "password: VALUE"`
	for text, want := range map[string]string{
		auth + "password:hunter2":                     "SECTION.NAME.auth is a text, but must be a section. In it, " + hint,
		auth + "password=hunter2":                     hint,
		auth + "hunter2":                              "SECTION.NAME.auth is a text",
		auth + "hunter2:x":                            "SECTION.NAME.auth is a text",
		auth + "- password: hunter2":                  "SECTION.NAME.auth is a list",
		auth + "user_id: u\n      password:hunter2":   "In line 5, " + hint,
		auth + "password:hunter2\n      user_id: u":   "In line 4, " + hint,
		auth + "user_id: u\n        password:hunter2": "SECTION.NAME.auth.user_id continues in the line of password",
		auth + "{password:hunter2}":                   "SECTION.NAME.auth: " + hint,
		auth + "password:hunter2: x":                  "SECTION.NAME.auth: " + hint,
		auth + "password: {hunter2}":                  "SECTION.NAME.auth.password must be a text",
		auth + "password: {{ hunter2 }}":              "SECTION.NAME.auth.password must be a text",
		auth + "password: [hunter2]":                  "SECTION.NAME.auth.password must be a text",
		"SECTION:\n  NAME:\n    password:hunter2":     "SECTION.NAME is a text, but must be a section. In it, " + hint,
		"SECTION:\n  - NAME: {password: hunter2}":     "SECTION is a list",
		"password:hunter2":                            "the file is a text",

		"SECTION: {NAME: {regions: [{values: {auth: password:hunter2}}]}}": "regions[0].values.auth is a text",
	} {
		for file, names := range map[string]*strings.Replacer{
			"clouds.yaml":        strings.NewReplacer("SECTION", "clouds", "NAME", "c"),
			"secure.yaml":        strings.NewReplacer("SECTION", "clouds", "NAME", "c"),
			"clouds-public.yaml": strings.NewReplacer("SECTION", "public-clouds", "NAME", "p"),
		} {
			files := map[string]string{"clouds.yaml": cloudWithoutPassword}
			files[file] = names.Replace(text)
			_, warnings, err := c.arrive(t, loginCase{Files: files}, Login{Cloud: "c"})
			if err == nil || CodeOf(err) != Usage || strings.Contains(err.Error()+warnings, "hunter") ||
				!strings.Contains(err.Error(), file+": ") || !strings.Contains(err.Error(), names.Replace(want)) {
				t.Errorf("%s with %q:\n got %v %s\nwant %s", file, files[file], err, warnings, names.Replace(want))
			}
		}
	}
}

func TestUnusualCloudIsNoMistake(t *testing.T) {
	c := newFakeCloud(t)
	for text, password := range map[string]string{
		"clouds: {c: {auth: {password: 'password:x'}}}":                             "password:x",
		"clouds: {c: {auth: {password: 'a token:x'}}}":                              "token:x",
		"clouds: {c: {auth: {password: x, token: null}}, other: {auth: 'a:b'}}":     "password:x",
		"clouds: {c: {password: x, auth: null, regions: [one], note: 'a token:x'}}": "password:x",
	} {
		files := map[string]string{"clouds.yaml": cloudWithoutPassword, "secure.yaml": text}
		if got, _, err := c.arrive(t, loginCase{Files: files}, Login{Cloud: "c"}); !strings.Contains(got, password) {
			t.Errorf("%s: %s, %v", text, got, err)
		}
	}
}
