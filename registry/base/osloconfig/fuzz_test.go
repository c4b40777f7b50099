package osloconfig

import "testing"

func FuzzSettings(f *testing.F) {
	f.Add("[DEFAULT]\na = $b $$ ${c.d}\nb: 'x'\n  y\n[C]\nd = {a:1, b:2}\n# e\n")
	f.Add("[a]\na = $b$b\nb = $c$c\nc = $a$a\n")
	f.Fuzz(func(t *testing.T, text string) {
		parsed := &file{values: map[Name][]assignment{}}
		line, err := parsed.parse(text)
		if err != nil {
			if line < 1 {
				t.Errorf("%q: the error %v has no line", text, err)
			}
			return
		}
		s := &Settings{files: []*file{parsed}, read: map[Name]bool{}}
		for _, n := range parsed.order {
			v, ok := s.Get(n.Section, n.Option)
			if !ok || v.Line < 1 {
				t.Errorf("%q lacks %s", text, n)
			}
			_, _ = v.Bool()
			_, _ = v.Int()
			_, _ = v.Pairs()
			_ = v.List()
		}
		if left := s.Unread(); len(left) > 0 {
			t.Errorf("%q: unread: %v", text, left)
		}
	})
}
