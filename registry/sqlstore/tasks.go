package sqlstore

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

const taskColumns = "t.id, t.type, t.status, t.owner, t.image_id, t.user_id, t.request_id, t.created_at, t.updated_at, t.expires_at, i.input, i.result, i.message"

const taskRunColumns = taskColumns + ", g.task_id, g.lease, g.node, g.staged, g.roles, g.needs_token, g.attempts"

const taskTables = " FROM tasks t LEFT JOIN task_info i ON i.task_id = t.id"

// taskSortKeys are the columns by which tasks can be sorted. Only expires_at can be NULL.
var taskSortKeys = []string{"id", "type", "status", "created_at", "updated_at", "expires_at"}

func errNoTask(id string) error { return image.Errorf(image.NotFound, "No task found with ID %s", id) }

func errTaskOver() error {
	return image.Errorf(image.Gone, "The task has ended, or another node runs it.")
}

// Task returns one task.
func (db *ImportTasks) Task(ctx context.Context, id string) (registry.Task, error) {
	defer db.pool.Observe("task")()
	if registry.CheckText("id", id, engine.IDLength) != nil {
		return registry.Task{}, errNoTask(id)
	}
	all, err := db.queryTasks(ctx, db.pool, " WHERE t.id = ? AND t.deleted = 0 AND (t.expires_at IS NULL OR t.expires_at > ?)", id, db.dialect.FormatTime(time.Now()))
	if err != nil || len(all) == 0 {
		return registry.Task{}, db.pool.Wrap(ctx, "task", cmp.Or(err, errNoTask(id)))
	}
	return all[0], nil
}

// Tasks returns one page of tasks.
func (db *ImportTasks) Tasks(ctx context.Context, q registry.TaskQuery) ([]registry.Task, error) {
	defer db.pool.Observe("tasks")()
	key, order, after := cmp.Or(q.SortKey, "created_at"), " DESC", " < "
	if !slices.Contains(taskSortKeys, key) {
		return nil, image.Errorf(image.Invalid, "Unable to sort tasks by %.64q.", key)
	}
	if q.Ascending {
		order, after = " ASC", " > "
	}
	where := db.filterTasks(q)
	sortBy := "COALESCE(t." + key + ", '')"
	if q.Marker != "" {
		marker, err := engine.QueryRow(ctx, db.pool, "SELECT "+sortBy+" FROM tasks t WHERE t.id = ? AND t.deleted = 0", q.Marker)
		if err != nil || marker == nil {
			return nil, db.pool.Wrap(ctx, "tasks", cmp.Or(err, errNoTask(q.Marker)))
		}
		where.Add("("+sortBy+after+"? OR "+sortBy+" = ? AND t.id"+after+"?)", marker[0].String, marker[0].String, q.Marker)
	}
	all := where.Join()
	tasks, err := db.queryTasks(ctx, db.pool, " WHERE "+all.SQL+" ORDER BY "+sortBy+order+", t.id"+order+" LIMIT ?", append(all.Args, max(q.Limit, 0))...)
	return tasks, db.pool.Wrap(ctx, "tasks", err)
}

// filterTasks returns the conditions for the filters of a query.
func (db *ImportTasks) filterTasks(q registry.TaskQuery) (where engine.Conditions) {
	table := "t."
	if q.ImageID != "" {
		where = append(where, engine.EqualsAny("t.image_id", q.ImageID))
		table = "+t." // otherwise SQLite may choose the index of another column, and read all tasks
	}
	where.Add(table+"deleted = 0 AND (t.expires_at IS NULL OR t.expires_at > ?)", db.dialect.FormatTime(time.Now()))
	for column, value := range map[string]string{"owner": q.Owner, "type": q.Type, "status": string(q.Status)} {
		if value != "" {
			where = append(where, engine.EqualsAny(table+column, value))
		}
	}
	return where
}

// expiryBatch is the number of expired tasks per transaction.
const expiryBatch = 1000

// deleteExpiredTasks soft-deletes at most expiryBatch tasks, as Glance does. No index has the expiry, so this reads all
// tasks. Requests therefore only skip the expired ones.
func (db *core) deleteExpiredTasks(ctx context.Context) (int, error) {
	at, err := db.pool.Now(ctx, db.pool)
	if err != nil {
		return 0, db.pool.Wrap(ctx, "expire tasks", err)
	}
	now := db.dialect.FormatTime(at)
	expired, err := engine.QueryStrings(ctx, db.pool, "SELECT id FROM tasks WHERE deleted = 0 AND expires_at <= ? LIMIT ?", now, expiryBatch)
	if err != nil || len(expired) == 0 {
		return 0, db.pool.Wrap(ctx, "expire tasks", err)
	}
	_, err = db.runStatement(ctx, "expire tasks", "UPDATE tasks SET deleted = 1, deleted_at = ? WHERE +deleted = 0 AND id"+engine.InList(expired), engine.AppendStrings([]any{now}, expired)...)
	return len(expired), err
}

func (db *ImportTasks) queryTasks(
	ctx context.Context, q engine.Querier, where string, args ...any,
) ([]registry.Task, error) {
	return engine.QueryRows(ctx, q, parseTask, "SELECT "+taskColumns+taskTables+where, args...)
}

func parseTask(c []engine.Cell) (t registry.Task, err error) {
	t = registry.Task{
		ID: c[0].String, Type: c[1].String, Status: registry.TaskStatus(c[2].String), Owner: c[3].String,
		ImageID: c[4].String, UserID: c[5].String, RequestID: c[6].String, Message: c[12].String,
		Input: decodeObject(c[10].String), Result: decodeObject(c[11].String),
	}
	var expiryErr error
	t.CreatedAt, t.UpdatedAt, err = rowTimes(c[7], c[8])
	t.ExpiresAt, expiryErr = c[9].TimePtr()
	return t, cmp.Or(err, expiryErr)
}

// parseTaskRun parses taskRunColumns.
func parseTaskRun(c []engine.Cell) (registry.TaskRun, error) {
	t, err := parseTask(c)
	r := registry.TaskRun{Task: t, Lease: c[14].String, Node: c[15].String, Staged: c[16].String, NeedsToken: c[18].Bool(), Attempts: int(c[19].Int())}
	if r.Resumed = r.Lease == ""; c[17].String != "" {
		r.Roles = strings.Split(c[17].String, ",")
	}
	return r, err
}

// decodeObject returns nil for a text that is no JSON object. A Glance may have stored it.
func decodeObject(text string) (v map[string]any) {
	_ = json.Unmarshal([]byte(text), &v)
	return v
}

// StartTask stores a new task and changes its image.
func (db *ImportTasks) StartTask(ctx context.Context, r registry.TaskRun, hold bool, fn func(*image.Image, registry.StagedUpload) error) (registry.TaskRun, image.Image, error) {
	row, err := db.newTaskRow(&r)
	if err != nil {
		return r, image.Image{}, err
	}
	var stored image.Image
	err = db.write(ctx, "start task", func(w *writer) error {
		old, err := w.lockImage(r.ImageID)
		if err != nil {
			return err
		}
		if r.Staged != "" {
			stored, err = w.adoptStaged(old, r.Staged, fn)
		} else {
			stored, err = w.changeImage(old, func(m *image.Image) error { return fn(m, registry.StagedUpload{}) })
		}
		if err != nil {
			return err
		}
		//mutate:delete proxy/images/importing.TestTaskOfGlanceFailsWithItsExpiredLock
		w.failPreempted(r.Preempted)
		w.Exec("INSERT INTO tasks (id, type, status, owner, expires_at, created_at, updated_at, image_id, request_id, user_id, deleted) VALUES ("+engine.Placeholders(len(row.task))+", 0)", row.task...)
		w.Exec("INSERT INTO task_info (task_id, input, result, message) VALUES (?, ?, ?, ?)", row.info...)
		// The task is due at once, and the first node that runs it usually created it.
		for _, status := range []registry.TaskStatus{registry.TaskPending, registry.TaskProcessing} {
			w.addEvents(db.config.Events.TaskChanged(r.Task, status))
		}
		if r.Status.Ended() {
			w.addEvents(db.config.Events.TaskChanged(r.Task, r.Status))
			return nil
		}
		held := int64(0)
		if hold {
			held = db.config.UploadLease.Microseconds()
		}
		r.Lease = engine.NewToken()
		w.Exec("INSERT INTO glimpse_tasks (task_id, lease, lease_until, node, staged, roles, needs_token, attempts) VALUES (?, ?, "+db.dialect.CurrentTime()+" + ?, ?, ?, ?, ?, ?)",
			r.ID, r.Lease, held, r.Node, r.Staged, strings.Join(r.Roles, ","), r.NeedsToken, hold)
		return nil
	})
	return r, stored, err
}

// failPreempted ends the task of a Glance that has lost its lock. A task of Glimpse notices the loss and ends itself.
func (w *writer) failPreempted(t *registry.Task) {
	if t != nil && w.Exec("UPDATE tasks SET status = 'failure', updated_at = ?, expires_at = ? WHERE id = ? AND deleted = 0"+
		" AND status IN ('pending', 'processing') AND id NOT IN (SELECT task_id FROM glimpse_tasks)",
		w.TimeText(), w.db.formatOptionalTime(t.ExpiresAt), t.ID) > 0 {
		w.Exec("UPDATE task_info SET message = ? WHERE task_id = ?", t.Message, t.ID)
	}
}

// taskRow contains the values of a new task for Glance's tables.
type taskRow struct{ task, info []any }

func (db *ImportTasks) newTaskRow(r *registry.TaskRun) (row taskRow, err error) {
	now := engine.CurrentSecond()
	r.CreatedAt, r.UpdatedAt = now, now
	var stored any = r.Input
	if r.Status.Ended() {
		stored = registry.HideQueries(r.Input)
	}
	input, inputErr := encodeJSON("Input", stored)
	result, resultErr := encodeObject(r.Result)
	at := db.dialect.FormatTime(now)
	row.task = []any{r.ID, r.Type, string(r.Status), r.Owner, db.formatOptionalTime(r.ExpiresAt), at, at, r.ImageID, r.RequestID, r.UserID}
	row.info = []any{r.ID, input, result, r.Message}
	return row, cmp.Or(
		registry.CheckText("Task id", r.ID, 36), registry.CheckText("Type", r.Type, 30), registry.CheckText("Owner", r.Owner, 255), registry.CheckText("User", r.UserID, 64),
		registry.CheckText("Request id", r.RequestID, 64), registry.CheckText("Node", r.Node, 255), registry.CheckText("Roles", strings.Join(r.Roles, ","), 65535),
		registry.CheckText("Message", r.Message, 65535), inputErr, resultErr,
	)
}

func (db *core) formatOptionalTime(t *time.Time) any {
	if t == nil {
		return nil
	}
	return db.dialect.FormatTime(*t)
}

// encodeObject returns NULL for nil.
func encodeObject(v map[string]any) (any, error) {
	if v == nil {
		return nil, nil
	}
	return encodeJSON("Result", v)
}

// ClaimTask claims the task with the oldest expired lease. It removes the leases of those that a Glance has ended.
func (db *ImportTasks) ClaimTask(ctx context.Context, nodes []string, accept func(registry.TaskRun) bool) (r registry.TaskRun, ok bool, err error) {
	lease := engine.NewToken()
	for !ok {
		id, err := db.findClaimable(ctx, nodes, accept)
		if err != nil || id == "" {
			return r, false, db.pool.Wrap(ctx, "claim task", err)
		}
		err = db.write(ctx, "claim task", func(w *writer) error {
			ok = false
			if w.Row("SELECT 1 FROM glimpse_tasks WHERE task_id = ? AND lease_until <= "+db.dialect.CurrentTime()+db.dialect.ForUpdate(), id) == nil {
				return nil // another node was faster
			}
			runs, err := engine.QueryRows(ctx, w, parseTaskRun, "SELECT "+taskRunColumns+taskTables+" JOIN glimpse_tasks g ON g.task_id = t.id"+
				" WHERE t.id = ? AND t.deleted = 0 AND t.status IN ('pending', 'processing')", id)
			if err != nil {
				return err
			}
			if len(runs) == 0 {
				w.Exec("DELETE FROM glimpse_tasks WHERE task_id = ?", id)
				return w.removeQueries(id)
			}
			r, ok = runs[0], true
			r.Lease, r.Attempts = lease, r.Attempts+1
			w.Exec("UPDATE glimpse_tasks SET lease = ?, attempts = ?, lease_until = "+db.dialect.CurrentTime()+" + ? WHERE task_id = ?",
				lease, r.Attempts, db.config.UploadLease.Microseconds(), id)
			return nil
		})
		if err != nil {
			return r, false, err
		}
	}
	return r, true, nil
}

// findClaimable returns the first task without a lease that has ended, or that the node accepts. Usually there is
// none, so it takes no lock.
func (db *ImportTasks) findClaimable(ctx context.Context, nodes []string, accept func(registry.TaskRun) bool) (id string, err error) {
	nodes = append([]string{""}, nodes...)
	_, err = engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (registry.TaskRun, error) {
		t, err := parseTaskRun(c)
		if err == nil && id == "" && (t.ID == "" || t.Status.Ended() || accept(t)) { // without an id, it is deleted
			id = c[13].String
		}
		return t, err
	}, "SELECT "+taskRunColumns+" FROM glimpse_tasks g"+
		" LEFT JOIN tasks t ON t.id = g.task_id AND t.deleted = 0 LEFT JOIN task_info i ON i.task_id = g.task_id"+
		" WHERE g.lease_until <= "+db.dialect.CurrentTime()+" AND g.node"+engine.InList(nodes)+" ORDER BY g.lease_until, g.task_id", engine.AppendStrings(nil, nodes)...)
	return id, err
}

// RenewTask also changes updated_at: one hour later, a Glance ignores the task's lock on the image.
func (db *ImportTasks) RenewTask(ctx context.Context, r registry.TaskRun, message string) error {
	if err := registry.CheckText("Message", message, 65535); err != nil {
		return err
	}
	return db.write(ctx, "renew task", func(w *writer) error {
		if err := w.extendTaskLease(registry.TaskLease{Task: r.ID, Lease: r.Lease}); err != nil {
			return err
		}
		w.Exec("UPDATE task_info SET message = ? WHERE task_id = ?", message, r.ID)
		if w.Exec("UPDATE tasks SET status = 'processing', updated_at = ? WHERE id = ? AND deleted = 0 AND status IN ('pending', 'processing')", w.TimeText(), r.ID) == 0 {
			return errTaskOver() // a Glance has ended it
		}
		if w.Value("SELECT COUNT(*) FROM images WHERE id = ? AND deleted = 1", r.ImageID).Int() > 0 {
			return notFound(r.ImageID)
		}
		return nil
	})
}

// extendTaskLease returns Gone if the lease is lost. It does nothing without a task. Lock the image first, if at all.
func (w *writer) extendTaskLease(l registry.TaskLease) error {
	query := "UPDATE glimpse_tasks SET lease_until = " + w.db.dialect.CurrentTime() +
		" + ? WHERE task_id = ? AND lease = ?"
	//mutate:replace TestConformance/sqlite/.*tasks == 0 => < 0
	if l.Task != "" && w.Exec(query, w.db.config.UploadLease.Microseconds(), l.Task, l.Lease) == 0 {
		return cmp.Or(w.Err(), errTaskOver())
	}
	return nil
}

// ReleaseTask ends the lease, and does not count the attempt.
func (db *ImportTasks) ReleaseTask(ctx context.Context, r registry.TaskRun) error {
	_, err := db.runStatement(ctx, "release task", "UPDATE glimpse_tasks SET lease_until = 0, attempts = attempts - 1 WHERE task_id = ? AND lease = ?", r.ID, r.Lease)
	return err
}

// EndTask stores the result of a task and changes its image.
func (db *ImportTasks) EndTask(
	ctx context.Context, r registry.TaskRun, fn func(*registry.Imports) error,
) (image.Image, error) {
	if err := registry.CheckText("Message", r.Message, 65535); err != nil {
		return image.Image{}, err
	}
	result, err := encodeObject(r.Result)
	if err != nil {
		return image.Image{}, err
	}
	var stored image.Image
	err = db.write(ctx, "end task", func(w *writer) error {
		stored = image.Image{}
		old, err := w.lockImage(r.ImageID)
		if err != nil && image.KindOf(err) != image.NotFound {
			return err
		}
		//mutate:false TestConformance/sqlite/tasks
		if w.Exec("DELETE FROM glimpse_tasks WHERE task_id = ? AND lease = ?", r.ID, r.Lease) == 0 {
			return errTaskOver()
		}
		if stored, err = w.changeImports(r.ImageID, old, fn); err != nil {
			return err
		}
		if old != nil {
			//mutate:delete proxy/images/importing.TestNodeCrashesAtEachStep
			if err := w.markRemoved(old, stored); err != nil {
				return err
			}
		}
		w.Exec("UPDATE tasks SET status = ?, updated_at = ?, expires_at = ? WHERE id = ?", string(r.Status), w.TimeText(), db.formatOptionalTime(r.ExpiresAt), r.ID)
		w.Exec("UPDATE task_info SET result = ?, message = ? WHERE task_id = ?", result, r.Message, r.ID)
		w.addEvents(db.config.Events.TaskChanged(r.Task, r.Status))
		return w.removeQueries(r.ID)
	})
	return stored, err
}

// removeQueries removes the queries of URLs from an ended task, which Glance keeps for weeks.
func (w *writer) removeQueries(taskID string) error {
	text := w.Value("SELECT input FROM task_info WHERE task_id = ?", taskID).String
	input := decodeObject(text)
	//mutate:true TestConformance/sqlite/tasks
	if input == nil || !strings.Contains(text, "?") {
		return nil
	}
	safe, err := encodeJSON("Input", registry.HideQueries(input))
	w.Exec("UPDATE task_info SET input = ? WHERE task_id = ?", safe, taskID)
	return err
}

// abandonTasks ends all tasks of Glimpse, and releases their images.
func (db *ImportTasks) abandonTasks(ctx context.Context, message string) error {
	runs, err := engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (registry.TaskRun, error) {
		return registry.TaskRun{Lease: c[1].String, ID: c[0].String, ImageID: c[2].String, Status: registry.TaskFailure, Message: message}, nil
	}, "SELECT g.task_id, g.lease, t.image_id FROM glimpse_tasks g JOIN tasks t ON t.id = g.task_id")
	if err != nil {
		return db.pool.Wrap(ctx, "abandon tasks", err)
	}
	for _, r := range runs {
		_, err := db.EndTask(ctx, r, func(x *registry.Imports) error {
			m := x.Image
			if x.Jobs = nil; m == nil {
				return nil
			}
			maps.DeleteFunc(m.Properties, func(k, _ string) bool { return strings.HasPrefix(k, "os_glance_import") })
			if m.Status != image.Importing {
				return nil
			}
			m.Locations = nil
			return m.SetStatus(image.Queued)
		})
		if err != nil && image.KindOf(err) != image.Gone {
			return err
		}
	}
	return nil
}

// ReleaseImages queues the images that wait for an import, which nothing could continue without Glimpse's tables. The
// reaper then deletes their data, and that of failed uploads. No node may run.
func (db *ImportTasks) ReleaseImages(ctx context.Context) error {
	_, err := db.runStatement(ctx, "end uploads", "UPDATE glimpse_uploads SET lease_until = 0 WHERE state = 'live'")
	if err != nil {
		return err
	}
	if err := db.abandonTasks(ctx, "Glimpse was removed from this database. Import the image again."); err != nil {
		return err
	}
	for {
		if n, err := db.uploads.DiscardStaged(ctx, purgeBatch); n == 0 || err != nil {
			return err
		}
	}
}
