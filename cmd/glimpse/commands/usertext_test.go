package commands

import (
	"fmt"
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

func TestCommandsPrintNoEscapesOfUsers(t *testing.T) {
	dir := t.TempDir()
	set := "data_dir=" + dir
	for name, text := range map[string]string{
		"policy.yaml": `get_image: "'ops':%(team)s"`, "good.json": `{"namespace": "a\u001b[31m\nforged"}`, "bad\x1b[2J.json": "{",
	} {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	if code, _, errs := runCommand("db", "sync", "--set", set); code != 0 {
		t.Fatal(errs)
	}
	c, err := config.Load("", nil, []string{set})
	testkit.Must(t, err)
	db, err := storage.OpenDatabase(t.Context(), c)
	testkit.Must(t, err)
	defer db.Close()
	text := "a\x1b[31m\nforged"
	m := image.Image{ID: uuid.New().String(), Status: image.Queued, Visibility: image.Public, Owner: &text}
	m.Properties = map[string]string{"team": text}
	_, err = db.Images.Create(t.Context(), m)
	testkit.Must(t, err)
	for _, args := range [][]string{{"db", "metadefs", "load", dir}, {"policy", "check", "--as", "member", "get_image", m.ID}} {
		_, out, errs := runCommand(append(args, "--set", set)...)
		if all := out + errs; !strings.Contains(out, "a?[31m?forged") || strings.Contains(all, "\x1b") || strings.Contains(all, "\nforged") {
			t.Errorf("%s prints %q", args, all)
		}
	}
}

func TestNamespacesWithLongNamesAreExported(t *testing.T) {
	files, exported, set := t.TempDir(), t.TempDir(), "data_dir="+t.TempDir()
	names := []string{strings.Repeat("漢", 80), strings.Repeat("漢", 79) + "字", "x" + strings.Repeat("漢", 79), "::"}
	for i, name := range names {
		testkit.Must(t, os.WriteFile(filepath.Join(files, fmt.Sprint(i, ".json")), fmt.Appendf(nil, `{"namespace": %q}`, name), 0o600))
	}
	for _, args := range [][]string{{"sync"}, {"metadefs", "load", files}, {"metadefs", "export", exported}} {
		if code, _, errs := runCommand(append([]string{"db"}, append(args, "--set", set)...)...); code != 0 {
			t.Fatal(args, errs)
		}
	}
	_, out, errs := runCommand("db", "metadefs", "load", exported, "--set", set)
	for _, name := range names {
		if !strings.Contains(out, "skipped "+name+"\n") {
			t.Errorf("the export lacks %s: %s%s", name, out, errs)
		}
	}
}
