package registry

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"glimpse/registry/image"
)

// keepRecords lists the methods of Registry that change nothing in the result of Images.Get for an active or
// deactivated image. They read, write other tables, or change only deleted images, which no cache has.
var keepRecords = strings.Fields(`
	Get List GetWithoutTags Members Member

	BeginConversion CancelConversion ReplacedLocations BeginCopy BeginImport SaveLocator RenewUpload KeepComplete StagedUpload
	MarkForDeletion ReleaseObject ReleaseForeign AddOrphan AdoptObject UploadsToClean CheckMember NoteKeptKey
	ReserveName ClaimName NameUse LoadUpload MayHaveData UploadExists UploadNode IsReferenced
	HadLocation Twins ObjectOwners ImageSizes IsReferencedByOthers
	WaitingUploads AssignUpload

	Task Tasks ClaimTask RenewTask ReleaseTask DueCopies HasDueImports

	VerifiedContent SaveContent LoadPin SavePin ReplacePin Holder MarkCorrupt ManifestSegment
	PostponeJob FinishJob AddHashJob ClaimHashJob

	Usage ReserveStorage LiveNodes StoreWorkers

	PendingDeletes FinishDelete RestoreImage

	ClaimService RenewService FinishService PauseService ServiceState

	ImageBySHA1 HoldImage EndHold HeldImage IsHolder UnheldImages RemoveHolds ReadOrder SaveReadOrder
`)

// invalidatingRegistry embeds Registry, so the compiler accepts a new write that leaves old records on other nodes.
func TestEveryMethodInvalidatesOrKeepsRecords(t *testing.T) {
	invalidating := declaredMethods(t, "*invalidatingRegistry")
	changeOfRecord := reflect.TypeFor[func(*image.Image) error]()
	registry := reflect.TypeFor[Registry]()
	for m := range registry.Methods() {
		invalidates, keeps := slices.Contains(invalidating, m.Name), slices.Contains(keepRecords, m.Name)
		switch {
		case invalidates && keeps:
			t.Errorf("invalidatingRegistry has the method %s: remove it from keepRecords", m.Name)
		case !invalidates && !keeps:
			t.Errorf("Registry.%s is new. If it can change the record of an image, add it to invalidatingRegistry. "+
				"Otherwise, add it to keepRecords", m.Name)
		case keeps && slices.Contains(slices.Collect(m.Type.Ins()), changeOfRecord):
			t.Errorf("Registry.%s lets its caller change a record: add it to invalidatingRegistry", m.Name)
		}
	}
	for _, name := range keepRecords {
		if _, ok := registry.MethodByName(name); !ok {
			t.Errorf("Registry has no method %s: remove it from keepRecords", name)
		}
	}
}

// declaredMethods reads the sources, because reflection can't tell the own methods of a type from embedded ones.
func declaredMethods(t *testing.T, receiver string) (names []string) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv != nil && types.ExprString(f.Recv.List[0].Type) == receiver {
				names = append(names, f.Name.Name)
			}
		}
	}
	return names
}
