package replicate

import (
	"context"
	"io"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
	"glimpse/registry/image"
)

// isForeign reports whether the record in the target contains what another project has written. Each user can create an
// image with the id of an original, and with a mark.
func (r *Replicator) isForeign(c Comparison) bool {
	owner := r.wantedOwner(c)
	return owner != "" && owner != c.Copy.Text("owner") || slices.Contains(swap.Tags(c.Copy), takenTag)
}

// takeOver gives the record of another project to the wanted owner, and makes it look like a new copy. The former owner
// loses the right to change the record first, and takenTag lets the next run continue.
func (r *Replicator) takeOver(ctx context.Context, source, copied imageapi.Record) (imageapi.Record, error) {
	id, status, want := copied.Text("id"), copied.Text("status"), r.firstAttributes(source)
	if err := r.checkForeignData(ctx, source, copied); err != nil {
		return nil, err
	}
	// Only a shared image lists its members.
	taken := imageapi.Record{"visibility": "shared", "os_hidden": true, "tags": []string{takenTag}}
	if want["owner"] != nil {
		taken["owner"] = want["owner"]
	}
	if err := r.change(ctx, copied, taken); err != nil {
		return nil, err
	}
	members, err := r.To.ListMembers(ctx, id)
	if err != nil {
		return nil, err
	}
	for _, m := range members {
		if err := r.To.RemoveMember(ctx, id, m.Project); err != nil {
			return nil, err
		}
	}
	if copied, err = r.To.ShowRecord(ctx, id); err != nil {
		return nil, err
	}
	if copied.Text("status") != status {
		return nil, busyError(copied)
	}
	for _, name := range append(listProperties(copied), image.ExpectedHashProperty) {
		//mutate:false cmd/glimpse/commands.TestTakenRecordKeepsNothingOfFormerOwner
		if want[name] == nil && copied[name] != nil {
			want[name] = imageapi.Removed{}
		}
	}
	want["name"] = source["name"]
	delete(want, "owner")
	if swap.HasData(copied) {
		delete(want, "disk_format")
		delete(want, "container_format")
	}
	if err := r.change(ctx, copied, want); err != nil {
		return nil, err
	}
	return r.To.ShowRecord(ctx, id)
}

// checkForeignData reads the data of another project's image. A user who adds a location can claim any hash, and can
// change the data on a web server later.
func (r *Replicator) checkForeignData(ctx context.Context, source, copied imageapi.Record) error {
	switch {
	case copied.Text("status") == "queued":
		return nil
	case !swap.HasData(copied):
		return busyError(copied)
	case !hasSameData(source, copied):
		return otherDataError(copied)
	}
	for store := range strings.FieldsFuncSeq(copied.Text("stores"), func(c rune) bool { return c == ',' }) {
		if err := r.To.CheckStore(ctx, store); imageapi.CodeOf(err) == imageapi.Usage {
			return otherDataError(copied)
		} else if err != nil {
			return err
		}
	}
	expected := describeData(source)
	if source.Size() != copied.Size() { // converted by a service
		expected = describeData(copied)
	}
	expected.ID = copied.Text("id")
	err := r.download(ctx, r.to, expected, true, io.Discard)
	//mutate:false cmd/glimpse/commands.TestTakeoverReadsTheData
	if imageapi.CodeOf(err) == imageapi.WrongData || copied.Size() > 0 && !imageapi.NewVerifier(expected).HasHash() {
		return otherDataError(copied)
	}
	return err
}
