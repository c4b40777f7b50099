package commands

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/google/renameio/v2"

	"glimpse/registry"
	"glimpse/registry/base/usertext"
	"glimpse/registry/image"
	"glimpse/registry/metadef"
	"glimpse/registry/sqlstore"
)

type metadefsCmd struct {
	Load   metadefsLoad   `cmd:"" help:"Load metadata definitions from JSON files, such as those that Glance ships."`
	Export metadefsExport `cmd:"" help:"Write each namespace of metadata definitions to a JSON file."`
	Unload metadefsUnload `cmd:"" help:"Delete all metadata definitions."`
}

type (
	metadefsLoad struct {
		configFlags
		Path     string `arg:"" help:"Folder with JSON files, or one file." type:"path"`
		Existing string `help:"For namespaces that exist already: skip them; merge, which adds missing definitions; update, which also changes existing definitions; or replace them completely." enum:"skip,merge,update,replace" default:"skip"`
	}
	metadefsExport struct {
		configFlags
		Dir string `arg:"" help:"Folder for the files. Existing files with the same names are replaced." type:"path"`
	}
	metadefsUnload struct {
		configFlags
		Yes bool `help:"Confirm that all metadata definitions are deleted, also those that users have created."`
	}
)

// Run loads all files that are valid, and returns the errors of the others.
func (c metadefsLoad) Run(ctx context.Context, out io.Writer) error {
	files := []string{c.Path}
	info, err := os.Stat(c.Path)
	if err != nil {
		return err
	}
	if info.IsDir() {
		folder := regexp.MustCompile(`[\\*?\[]`).ReplaceAllString(c.Path, `\$0`) // Glob must not see a pattern in it
		if files, err = filepath.Glob(filepath.Join(folder, "*.json")); err != nil {
			return err
		}
		if len(files) == 0 {
			return fmt.Errorf("%s contains no file whose name ends with .json", c.Path)
		}
	}
	return c.withDB(ctx, func(db *sqlstore.DB) error {
		var failed []error
		for _, file := range files {
			name, done, err := loadMetadefs(ctx, db.Metadefs, file, c.Existing)
			if err != nil {
				failed = append(failed, fmt.Errorf("%s: %w", file, err))
				continue
			}
			fmt.Fprintln(out, done, usertext.Line(name))
		}
		return errors.Join(failed...)
	})
}

// lineOf returns the position of a mistake in a JSON text, or "".
func lineOf(err error, text []byte) string {
	at := int64(0)
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		at = syntax.ByteOffset
	} else if meaning, ok := errors.AsType[*json.SemanticError](err); ok {
		at = meaning.ByteOffset
	}
	if at <= 0 || at > int64(len(text)) {
		return ""
	}
	return fmt.Sprintf("line %d: ", 1+bytes.Count(text[:at], []byte("\n")))
}

// loadMetadefs loads the namespace of a file. done is a verb that describes the change.
func loadMetadefs(ctx context.Context, r registry.Metadefs, file, existing string) (name, done string, err error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return "", "", err
	}
	n, err := metadef.ParseFile(b)
	if err != nil {
		return "", "", fmt.Errorf("%s%w", lineOf(err, b), err)
	}
	n.Visibility = cmp.Or(n.Visibility, metadef.Private)
	n.Owner = cmp.Or(n.Owner, "admin") // as in Glance
	_, err = r.Namespace(ctx, n.Name, 0)
	switch {
	case err != nil && image.KindOf(err) == image.NotFound:
		_, err = r.CreateNamespace(ctx, n)
		return n.Name, "created", err
	case err != nil:
		return "", "", err
	case existing == "skip":
		return n.Name, "skipped", nil
	}
	_, err = r.UpdateNamespace(ctx, n.Name, registry.AllMetadefParts, func(old *metadef.Namespace) error {
		if existing == "replace" {
			old.ResourceTypes, old.Properties, old.Objects, old.Tags = nil, nil, nil, nil
		}
		old.Merge(n, existing != "merge")
		return nil
	})
	return n.Name, map[string]string{"merge": "merged", "update": "updated", "replace": "replaced"}[existing], err
}

func (c metadefsExport) Run(ctx context.Context, out io.Writer) error {
	return c.exportFromDB(ctx, func(db *sqlstore.DB) error {
		if err := os.MkdirAll(c.Dir, 0o755); err != nil {
			return err
		}
		used := map[string]bool{}
		q := registry.NamespaceQuery{Admin: true, SortKey: "id", Ascending: true, Limit: 100}
		for {
			page, err := db.Metadefs.Namespaces(ctx, q)
			if err != nil {
				return err
			}
			for _, n := range page {
				file := filepath.Join(c.Dir, metadefFileName(n.Name, used))
				if err := exportMetadefs(ctx, db.Metadefs, n.Name, file); err != nil {
					return fmt.Errorf("namespace %s: %w", usertext.Line(n.Name), err)
				}
				fmt.Fprintln(out, "wrote", file)
				q.Marker = n.Name
			}
			if len(page) < q.Limit {
				return nil
			}
		}
	})
}

// maxBaseName is in bytes. File systems allow 255, and a file also needs room for its number and its temporary name.
const maxBaseName = 200

// metadefFileName returns a file name that no other namespace has.
func metadefFileName(namespace string, used map[string]bool) string {
	base := strings.Trim(regexp.MustCompile(`[^\pL\pN]+`).ReplaceAllString(namespace, "-"), "-")
	base = usertext.Cut(base, maxBaseName)
	name := base
	for i := 2; name == "" || used[strings.ToLower(name)]; i++ {
		name = fmt.Sprintf("%s-%d", base, i)
	}
	used[strings.ToLower(name)] = true
	return name + ".json"
}

func exportMetadefs(ctx context.Context, r registry.Metadefs, name, file string) error {
	n, err := r.Namespace(ctx, name, registry.AllMetadefParts)
	if err != nil {
		return err
	}
	n.CreatedAt, n.UpdatedAt = metadef.Time{}, metadef.Time{}
	for i := range n.ResourceTypes {
		n.ResourceTypes[i].CreatedAt, n.ResourceTypes[i].UpdatedAt = metadef.Time{}, metadef.Time{}
	}
	for i := range n.Objects {
		n.Objects[i].CreatedAt, n.Objects[i].UpdatedAt = metadef.Time{}, metadef.Time{}
	}
	for i := range n.Tags {
		n.Tags[i].CreatedAt, n.Tags[i].UpdatedAt = metadef.Time{}, metadef.Time{}
	}
	b, err := json.Marshal(n, json.Deterministic(true), jsontext.WithIndent("    "))
	if err != nil {
		return err
	}
	return renameio.WriteFile(file, append(b, '\n'), 0o644)
}

func (c metadefsUnload) Run(ctx context.Context, out io.Writer) error {
	if !c.Yes {
		return errors.New("this command deletes all metadata definitions, also those that users have created; run it again with --yes")
	}
	return c.withDB(ctx, func(db *sqlstore.DB) error {
		if err := db.Metadefs.DeleteMetadefs(ctx); err != nil {
			return err
		}
		_, err := fmt.Fprintln(out, "deleted all metadata definitions")
		return err
	})
}
