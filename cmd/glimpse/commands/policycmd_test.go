package commands

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/registry/image"
)

func TestPolicyCheckExplainsDecision(t *testing.T) {
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "policy.yaml"), []byte("publicize_image: role:publisher\ndelete_image: role:admin or"), 0o600))
	for line, want := range map[string]struct {
		code int
		text string
	}{
		"check --as member --project p download_image": {0, "allowed: download_image for the roles member, reader in project p"},
		"check --as reader --project p download_image": {4, "false  role:member  (the caller's roles are reader)"},
		"check --as member --exact-roles get_image":    {4, "refused: get_image for the roles member in project any"},
		"check --as publisher publicize_image":         {0, "from your policy files"},
		"check --as admin delete_image":                {4, `has a mistake`},
		"check --as admin get_imagez":                  {1, "glimpse policy list prints all rules"},
		"check get_image":                              {2, "missing flags: --as"},
		"list":                                         {0, `"context_is_admin": "role:admin"  # default`},
		"list --changed":                               {0, `"publicize_image": "role:publisher"` + "\n"},

		"list --set registry.url=http://glance.example.org:9292": {1, "that service has its own policy"},
	} {
		args := append([]string{"policy"}, strings.Fields(line)...)
		code, out, errs := runCommand(append(args, "--set", "data_dir="+dir)...)
		if code != want.code || !strings.Contains(out+errs, want.text) {
			t.Errorf("%s: code %d\n%s%s", line, code, out, errs)
		}
	}
}

func TestPolicyCheckReadsImageFromDatabase(t *testing.T) {
	set := "data_dir=" + t.TempDir()
	if code, _, errs := runCommand("db", "sync", "--set", set); code != 0 {
		t.Fatal(errs)
	}
	c, err := config.Load("", nil, []string{set})
	testkit.Must(t, err)
	db, err := storage.OpenDatabase(t.Context(), c)
	testkit.Must(t, err)
	defer db.Close()
	ids, owner := map[image.Visibility]string{}, "q"
	for _, v := range []image.Visibility{image.Public, image.Private, image.Shared} {
		m, err := db.Images.Create(t.Context(), image.Image{ID: uuid.New().String(), Status: image.Queued, Visibility: v, Owner: &owner})
		testkit.Must(t, err)
		ids[v] = m.ID
	}
	if _, err := db.Images.AddMember(t.Context(), ids[image.Shared], "p", -1); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		rule, id string
		code     int
		want     string
	}{
		{"get_image", ids[image.Public], 0, "on the public image " + ids[image.Public] + " of project q"},
		{"get_image", ids[image.Private], 4, "the API answers 404"},
		{"get_image", ids[image.Shared], 0, "allowed"},
		{"delete_image", ids[image.Public], 4, "(the caller's project_id is p; project_id is q)"},
		{"get_image", uuid.New().String(), 1, "image "},
	} {
		code, out, errs := runCommand("policy", "check", "--as", "member", "--project", "p", c.rule, c.id, "--set", set)
		if code != c.code || !strings.Contains(out+errs, c.want) {
			t.Errorf("%s: code %d\n%s%s", c.rule, code, out, errs)
		}
	}
	check := func(flags string, code int, want ...string) {
		t.Helper()
		testService{t: t, sets: []string{"--set", set}}.operator("policy check "+flags+" "+ids[image.Shared], code, want...)
	}
	check("--as member --project stranger get_image", 4, "is not a member", "answers 404")
	check("--as member --project stranger modify_member", 4, "member_id is None")
	check("--as admin --project stranger modify_member", 0, "is not a member", "can see the image anyway")
	check("--as member --project p get_image", 0, "with the status pending", "only accepted images", "member_id is p")
	_, err = db.Images.SetMemberStatus(t.Context(), ids[image.Shared], "p", "accepted")
	testkit.Must(t, err)
	check("--as member --project p get_image", 0, "with the status accepted.\n")
	_, err = db.Images.Update(t.Context(), ids[image.Shared], func(m *image.Image) error { m.Visibility = image.Private; return nil })
	testkit.Must(t, err)
	check("--as member --project p get_image", 4, "only while the visibility is shared")
}
