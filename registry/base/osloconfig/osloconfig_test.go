package osloconfig

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func write(t *testing.T, name, text string) string {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestSyntaxErrorsNameTheLineWithoutItsText(t *testing.T) {
	for text, line := range map[string]string{
		"[a]\nS3cret\n": "line 2", "S3cret = 1\n": "line 1", "[a]\n\n  S3cret\n": "line 3", "[S3cret\n": "line 1", "[a]\n = S3cret\n": "line 2", "[a]\n=S3cret\n": "line 2",
	} {
		_, err := Read([]string{write(t, filepath.Join(t.TempDir(), "x.conf"), text)}, nil)
		if err == nil || !strings.Contains(err.Error(), line) || strings.Contains(err.Error(), "S3cret") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// The file in a folder wins over the main file.
func TestFilesBesideTheMainFileAreRead(t *testing.T) {
	dir := t.TempDir()
	main := write(t, filepath.Join(dir, "glance-api.conf"), "\ufeff[DEFAULT]\r\na = main\r\nb = main\r\nc = main\r\n")
	write(t, filepath.Join(dir, "glance-api.conf.d", "20.conf"), "[DEFAULT]\nb = 20\n")
	write(t, filepath.Join(dir, "glance-api.conf.d", "10.conf"), "[DEFAULT]\nb = 10\nc = 10\n")
	write(t, filepath.Join(dir, "glance-api.conf.d", "30.txt"), "nonsense")
	s, err := Read(FindFiles(main))
	if err != nil {
		t.Fatal(err)
	}
	for option, want := range map[string]string{"a": "main", "b": "20", "c": "10"} {
		if v, _ := s.Get("DEFAULT", option); v.Text != want {
			t.Errorf("%s = %s", option, v.Text)
		}
	}
	if left := s.Unread(); len(left) > 0 {
		t.Errorf("unread: %v", left)
	}
}

func TestVariablesThatReferToThemselvesStay(t *testing.T) {
	s, err := Read([]string{write(t, filepath.Join(t.TempDir(), "x.conf"), "[DEFAULT]\na = $b\nb = $a\nc = $c.x\n")}, nil)
	if err != nil {
		t.Fatal(err)
	}
	v, _ := s.Get("DEFAULT", "a")
	if v.Text != "$a" || !slices.Equal(v.Unresolved, []string{"a"}) {
		t.Errorf("%+v", v)
	}
	if left := s.Unread(); len(left) != 2 {
		t.Errorf("unread: %v", left)
	}
}
