package stores

import (
	"database/sql"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
	"glimpse/registry/periodic"
)

// storeTools are the tools with which an operator works on the store "tested", past Glimpse.
type storeTools struct {
	put      func(name, file string)
	read     func(name string) string // "": there is no such object
	setAside func(name, suffix string)
}

// storeOperator runs commands beside a node whose default store is "tested".
type storeOperator struct {
	nodetest.API
	storeTools
	n  *testenv.Node
	db *sql.DB
}

func newStoreOperator(t *testing.T, n *testenv.Node, tools storeTools) storeOperator {
	o := storeOperator{API: nodetest.On(t, n.API), storeTools: tools, n: n}
	if url := nodetest.SettingOf(n, "registry.url"); url != "" {
		o.db = nodetest.OpenDatabase(t, url)
	} else {
		o.db = openRegistry(t, n)
		t.Cleanup(func() { testkit.Must(t, o.db.Close()) })
	}
	return o
}

func folderTools(t *testing.T, dir string) storeTools {
	return storeTools{
		put: func(name, file string) {
			testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(contentOf(t, file)), 0o600))
		},
		read: func(name string) string {
			data, err := os.ReadFile(filepath.Join(dir, name))
			if !errors.Is(err, fs.ErrNotExist) {
				testkit.Must(t, err)
			}
			return string(data)
		},
		setAside: func(name, suffix string) {
			testkit.Must(t, os.Rename(filepath.Join(dir, name), filepath.Join(dir, name+suffix)))
		},
	}
}

func contentOf(t *testing.T, file string) string {
	data, err := os.ReadFile(file)
	testkit.Must(t, err)
	return string(data)
}

// newFile returns a file that fills whole sectors, and differs from all others.
func (o storeOperator) newFile() string {
	file := filepath.Join(o.T.TempDir(), "in")
	testkit.Must(o.T, os.WriteFile(file, []byte(strings.Repeat(uuid.New().String(), 1024)), 0o600))
	return file
}

// run returns the standard output of a command. Each text in want is a part of its output or its errors.
func (o storeOperator) run(line string, succeeds bool, want ...string) string {
	o.T.Helper()
	out, err := testenv.TryRun(o.T, nil, o.n.Binary(), append(strings.Fields(line), o.n.Args()...)...)
	if (err == nil) != succeeds {
		o.T.Fatalf("%s: %v\n%s", line, err, out)
	}
	for _, text := range want {
		if !strings.Contains(out, text) {
			o.T.Errorf("%s: %q is missing in:\n%s", line, text, out)
		}
	}
	return out
}

// checkFindings compares the images in the JSON of db check.
func (o storeOperator) checkFindings(flags string, problems, warnings []string) {
	o.T.Helper()
	var report map[string]json.RawMessage
	testkit.Must(o.T, json.Unmarshal([]byte(o.run("db check --json "+flags, len(problems) == 0)), &report))
	for list, want := range map[string][]string{"problems": problems, "warnings": warnings} {
		var rows []struct{ Image string }
		testkit.Must(o.T, json.Unmarshal(report[list], &rows))
		var got []string
		for _, r := range rows {
			got = append(got, r.Image)
		}
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			o.T.Errorf("%s: %s, want the images %v", list, report[list], want)
		}
	}
}

// passWeeks lets the reaper delete all that it would ever delete.
func (o storeOperator) passWeeks() {
	o.T.Helper()
	for range 2 {
		_, err := o.db.ExecContext(o.T.Context(), "UPDATE glimpse_uploads SET lease_until = 0 WHERE state = 'live'")
		testkit.Must(o.T, err)
		_, err = o.db.ExecContext(o.T.Context(), "UPDATE glimpse_kept_objects SET unused_since = 1 WHERE unused_since > 0")
		testkit.Must(o.T, err)
		finishService(o.T, o.n, "reaper")
	}
}

func (o storeOperator) checkObject(name, want string) {
	o.T.Helper()
	if got := o.read(name); got != want {
		o.T.Errorf("the object %s has %d bytes, which begin with %.40q; want %d bytes, %.40q", name, len(got), got, len(want), want)
	}
}

var renameAdvice = regexp.MustCompile(`glimpse (store rename \w+ [0-9a-f-]{36})`)

// followAdvice runs the command that a message names. Then the name has the data, also after the next weeks.
func (o storeOperator) followAdvice(message, id, data string) {
	o.T.Helper()
	command := renameAdvice.FindStringSubmatch(message)
	if command == nil {
		o.T.Fatalf("no command in: %s", message)
	}
	o.run(command[1], true, "1 renamed, 0 failed")
	o.passWeeks()
	o.checkObject(id, data)
	if out := o.run("store verify tested "+id, true, "1 images read, 0 damaged"); strings.Contains(out, "rename") {
		o.T.Errorf("after the new name: %s", out)
	}
}

// restoreBackup leaves the data of two uploads that the backup lacks, and an object of a Glance. The backup has the image queued.
func (o storeOperator) restoreBackup() (later, queued, leftover string) {
	backup := filepath.Join(o.T.TempDir(), "backup")
	o.Upload(o.Create("kept", "raw"), o.newFile())
	queued, leftover = o.Create("queued", "raw"), uuid.New().String()
	o.put(leftover, o.newFile())
	o.run("db backup "+backup, true)
	later = o.Create("later", "raw")
	o.Upload(later, o.newFile())
	o.Upload(queued, o.newFile())
	o.checkFindings("", nil, []string{leftover})
	o.run("db check", true, "WARNING", leftover, "3 locations checked, 0 problems\n")
	o.n.Stop()
	o.run("db restore --replace "+backup, true)
	o.n.Start(auditInEachRun)
	o.run("db claim", true)
	o.run("cache prune", true)
	o.run("db check", false, later, queued, leftover, "3 problems", "glimpse db check --accept-unknown")
	o.checkFindings("--delete-unused", []string{later, queued, leftover}, nil)
	o.passWeeks()
	o.checkFindings("", []string{later, queued, leftover}, nil)
	return later, queued, leftover
}

func (o storeOperator) checkNamesAfterRestore() {
	later, queued, leftover := o.restoreBackup()
	former, file := o.read(queued), o.newFile()
	o.Upload(queued, file)
	o.checkFindings("", []string{later, queued, leftover}, nil)
	o.checkLog(queued, "random name")
	finishService(o.T, o.n, "store-auditor")
	o.checkLog(queued, "Ironic would read an unknown object")
	o.run("store verify tested", true, queued+": Ironic would read an unknown object")
	o.run("store rename tested", false, queued, "unknown object", "unless a Glance or another cluster uses it")
	advice := o.run("db check --delete-unused", false, "unknown object, which has the id")
	o.passWeeks()
	o.checkObject(queued, former)

	o.setAside(queued, ".aside")
	o.followAdvice(advice, queued, contentOf(o.T, file))
	o.CheckDownload(queued, file)
	o.checkFindings("", []string{later, leftover}, nil)
	o.checkFindings("--accept-unknown", nil, []string{later, leftover})
	o.checkFindings("", nil, []string{later, leftover})
}

// checkLog looks for a line with the text and the command for an image.
func (o storeOperator) checkLog(id, text string) {
	o.T.Helper()
	testkit.WaitForLines(o.T, o.n.Log, text, "glimpse store rename tested "+id)
}

// checkReplacedName tests an image that has a new object, while the replaced object still has the image's id as its name. The
// name is free only after the reaper has deleted the replaced object.
func (o storeOperator) checkReplacedName(id, data string) {
	o.T.Helper()
	former, wait := o.read(id), "wait until the reaper has deleted that object, at 20"
	o.checkFindings("", nil, []string{id})
	o.run("db check --delete-unused", true, "damaged or former data", wait)
	o.run("store verify tested", true, id+": Ironic would read damaged or former data", wait)
	o.run("store rename tested", false, "is in use", wait)
	finishService(o.T, o.n, "reaper")
	if o.checkObject(id, former); former == "" || former == data {
		o.T.Errorf("the name has %d bytes, and not the former data", len(former))
	}

	o.passWeeks()
	o.checkObject(id, "")
	o.checkLog(id, "the former data of an image")
	o.followAdvice(o.run("db check", true, "Ironic would find no data"), id, data)
	o.checkFindings("", nil, nil)
}

func (o storeOperator) checkNameAfterConversion() {
	id, _, disk := o.AddQcow2()
	o.run("store convert tested", true, id+": Ironic would read damaged or former data", "then run glimpse store rename tested "+id)
	o.checkReplacedName(id, string(disk))
}

// repairImage damages a deactivated image that has a copy in another store, and waits for the repair.
func (o storeOperator) repairImage(damage func(id string)) (id, data string) {
	id, file := o.Create("repaired", "raw"), o.newFile()
	o.Upload(id, file)
	o.run("store copy --to main "+id, true)
	if code, text := o.Text("POST", "/v2/images/"+id+"/actions/deactivate", ""); code != 204 {
		o.T.Fatal(code, text)
	}
	damage(id)
	o.run("store verify tested "+id, false, "1 damaged")
	finishService(o.T, o.n, "store-auditor")
	o.checkLog(id, "Ironic would")
	return id, contentOf(o.T, file)
}

// checkNamesOfLostObjects follows images that have two locations in the store: the auditor never removes that of a lost object.
func (o storeOperator) checkNamesOfLostObjects() {
	id, data := o.repairImage(func(id string) { o.setAside(id, ".lost") })
	o.followAdvice(o.run("db check", false, "a copy of an image is missing", "Ironic would find no data"), id, data)
	o.checkFindings("", nil, nil)

	other := o.newFile()
	id, data = o.repairImage(func(id string) {
		o.setAside(id, ".lost")
		o.put(id, other)
	})
	advice := o.run("db check", false, "the data of an image is damaged", "unless a Glance or another cluster uses it")
	if strings.Contains(advice, "delete the image") {
		o.T.Errorf("the image has correct data: %s", advice)
	}
	o.run("store rename tested", false, "is in use", "unless a Glance or another cluster uses it")
	o.passWeeks()
	o.checkObject(id, contentOf(o.T, other))
	o.setAside(id, ".aside")
	o.followAdvice(advice, id, data)
	o.checkFindings("", nil, nil)
	if status := o.Show(id)["status"]; status != "deactivated" {
		o.T.Errorf("the image is %v", status)
	}
}

// onEachEngine runs a test with a folder as the store.
func onEachEngine(t *testing.T, test func(o storeOperator, dir string)) {
	t.Parallel()
	for _, engine := range testenv.Engines() {
		t.Run(engine, func(t *testing.T) {
			dir := t.TempDir()
			sets := []string{"default_store=tested", "stores.tested.type=file", "stores.tested.path=" + dir, "audit.store_rate=0"}
			if engine == "mariadb" {
				sets = append(sets, "registry.url="+testenv.MariaDB(t))
			}
			test(newStoreOperator(t, testenv.Glimpse(t, sets...), folderTools(t, dir)), dir)
		})
	}
}

func TestUnknownObjectsAreProblemsOnlyAfterARestore(t *testing.T) {
	onEachEngine(t, func(o storeOperator, _ string) { o.checkNamesAfterRestore() })
}

func TestCorrectDataGetsItsNameAfterTheFormerObjectHasGone(t *testing.T) {
	onEachEngine(t, func(o storeOperator, dir string) {
		o.checkReplacedName(o.repairImage(func(id string) { decay(o.T, filepath.Join(dir, id), 7) }))
		o.checkNameAfterConversion()
	})
}

func TestCorrectDataGetsTheNameOfALostObject(t *testing.T) {
	onEachEngine(t, func(o storeOperator, _ string) { o.checkNamesOfLostObjects() })
}

// finishService calls glimpse service run, and waits for the end of the run. The command itself waits only 20 seconds.
func finishService(t *testing.T, n *testenv.Node, name string) {
	t.Helper()
	requested := time.Now()
	testenv.Run(t, nil, n.Binary(), append([]string{"service", "run", name}, n.Args()...)...)
	testkit.WaitUntil(t, "the run of "+name+" ends", func() bool {
		var all []periodic.Status
		_, body := nodetest.On(t, n.Ops).Text("GET", "/services", "")
		testkit.Must(t, json.Unmarshal([]byte(body), &all))
		return slices.ContainsFunc(all, func(s periodic.Status) bool { return s.Name == name && s.LastRun.Add(-s.Took).After(requested) })
	})
}
