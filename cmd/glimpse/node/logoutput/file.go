package logoutput

import (
	"os"
	"time"
)

// rotationCheck is the time after which a write looks at the path of the file again.
const rotationCheck = time.Second

// File appends to the file at a path, also after logrotate has renamed or removed the former one.
// One goroutine uses it.
type File struct {
	file    *os.File
	checked time.Time
}

// OpenFile opens or creates the file.
func OpenFile(path string) (*File, error) {
	f, err := openForAppending(path)
	return &File{file: f}, err
}

func openForAppending(path string) (*os.File, error) {
	// The collector is another user. With O_APPEND, logrotate can truncate the file at any time.
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
}

// Write keeps the former file while the new one can't be opened.
func (f *File) Write(lines []byte) (int, error) {
	if time.Since(f.checked) >= rotationCheck {
		f.checked = time.Now()
		if !f.isCurrent() {
			if next, err := openForAppending(f.file.Name()); err == nil {
				f.file.Close()
				f.file = next
			}
		}
	}
	return f.file.Write(lines)
}

func (f *File) isCurrent() bool {
	open, errOfOpen := f.file.Stat()
	named, errOfNamed := os.Stat(f.file.Name())
	return errOfOpen == nil && errOfNamed == nil && os.SameFile(open, named)
}

// Close closes the file.
func (f *File) Close() error { return f.file.Close() }
