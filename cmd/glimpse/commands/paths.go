package commands

import (
	"fmt"
	"os"
	"reflect"

	"github.com/alecthomas/kong"
)

// pathMappers keep the bytes of paths. The parser's own mappers replace all bytes that are no UTF-8. So a name in
// Latin-1 or GBK would mean another file.
func pathMappers() []kong.Option {
	return []kong.Option{
		kong.KindMapper(reflect.String, kong.MapperFunc(decodeString)),
		kong.NamedMapper("path", kong.MapperFunc(decodePaths)),
		kong.NamedMapper("existingfile", kong.MapperFunc(decodePaths)),
		kong.NamedMapper("existingdir", kong.MapperFunc(decodePaths)),
	}
}

// decodeString leaves other values to the parser, because the Image API accepts only UTF-8.
func decodeString(c *kong.DecodeContext, target reflect.Value) error {
	if meaningOfDash(c.Value) == dashIsText && c.Value.Name != "set" {
		return c.Scan.PopValueInto("string", target.Addr().Interface())
	}
	token, err := c.Scan.PopValue("string")
	target.SetString(fmt.Sprint(token.Value))
	return err
}

// decodePaths reads a path, or all arguments of a list. A flag adds one path to its list.
func decodePaths(c *kong.DecodeContext, target reflect.Value) error {
	for {
		token, err := c.Scan.PopValue("file")
		if err != nil {
			return err
		}
		isList := target.Kind() == reflect.Slice
		// The parser also passes the variables of other commands, and those that a flag has replaced.
		if c.Value.Tag.Type != "path" && (!c.Value.Active || c.Value.Set && !isList) {
			return nil
		}
		path, err := checkPath(fmt.Sprint(token.Value), c.Value.Tag.Type)
		if err != nil {
			return err
		}
		if !isList {
			target.SetString(path)
			return nil
		}
		target.Set(reflect.Append(target, reflect.ValueOf(path)))
		if c.Value.Flag != nil || !c.Scan.Peek().IsValue() {
			return nil
		}
	}
}

// checkPath returns the absolute path, and an error if the file does not fit the type of its flag.
func checkPath(path, kind string) (string, error) {
	if path == "-" { // see resolveDashes
		return path, nil
	}
	if path = kong.ExpandPath(path); kind == "path" {
		return path, nil
	}
	info, err := os.Stat(path)
	switch {
	case err != nil:
	case info.IsDir() && kind == "existingfile":
		err = fmt.Errorf("%q exists but is a directory", path)
	case !info.IsDir() && kind == "existingdir":
		err = fmt.Errorf("%q exists but is not a directory", path)
	}
	return path, err
}
