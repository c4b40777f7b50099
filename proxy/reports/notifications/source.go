package notifications

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"
	"uuid"

	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// Priorities of oslo.messaging.
const (
	info     = "INFO"
	errorful = "ERROR"
)

// Source builds events with the payloads of Glance.
type Source struct {
	Disabled []string // types of events, such as image.update, and groups, such as image
}

var _ registry.EventSource = Source{}

// object is a JSON object.
type object = map[string]any

// build returns one event, or none if its type or group is disabled.
func (s Source) build(kind, priority, subject string, payload any) []registry.Event {
	if slices.ContainsFunc(s.Disabled, func(d string) bool { return strings.HasPrefix(kind+".", d+".") }) {
		return nil
	}
	b := []byte(encoded(payload))
	return []registry.Event{{ID: uuid.New().String(), Type: kind, Priority: priority, Subject: subject, Time: time.Now().UTC(), Payload: b}}
}

// ImageChanged returns the events of a change, in the order of Glance.
func (s Source) ImageChanged(before *image.Image, after image.Image) (all []registry.Event) {
	add := func(kind, priority string, payload any) {
		all = append(all, s.build(kind, priority, after.ID, payload)...)
	}
	payload := imagePayload(after)
	if before == nil {
		add("image.create", info, payload)
		return all
	}
	switch uploading := before.Status == image.Saving || before.Status == image.Importing; {
	case after.DeletedAt != nil:
		payload["deleted"], payload["deleted_at"] = true, formatTime(*after.DeletedAt)
		add("image.delete", info, payload)
		return all
	case uploading && after.Status == image.Active:
		add("image.upload", info, withImportProperties(payload, after))
		add("image.activate", info, payload)
	case uploading && after.Status == image.Queued:
		add("image.upload", errorful, fmt.Sprintf("Failed to upload image data for image %s", after.ID))
	}
	add("image.update", info, payload)
	return all
}

// UploadBegun returns the event that announces an upload.
func (s Source) UploadBegun(m image.Image, store string) []registry.Event {
	payload := withImportProperties(imagePayload(m), m)
	payload["backend"] = store
	return s.build("image.prepare", info, m.ID, payload)
}

// TaskChanged returns the events of a task with a new status. As in Glance, they lack its input and its result.
func (s Source) TaskChanged(t registry.Task, status registry.TaskStatus) (all []registry.Event) {
	expires := time.Now() // Glance sends the current time for a task that does not expire yet
	if t.ExpiresAt != nil {
		expires = *t.ExpiresAt
	}
	payload := object{
		"id": t.ID, "type": t.Type, "status": string(status), "result": nil, "owner": orNull(t.Owner), "message": nil,
		"expires_at": formatTime(expires), "created_at": formatTime(t.CreatedAt), "updated_at": formatTime(t.UpdatedAt), "deleted": false, "deleted_at": nil,
	}
	kinds := []string{"task." + string(status)}
	if status == registry.TaskPending {
		kinds = []string{"task.create", "task.run"}
	}
	for _, kind := range kinds {
		all = append(all, s.build(kind, info, t.ImageID, payload)...)
	}
	return all
}

// MemberChanged returns the event of a change of a member.
func (s Source) MemberChanged(change string, m image.Member) []registry.Event {
	payload := object{
		"image_id": m.ImageID, "member_id": m.MemberID, "status": string(m.Status),
		"created_at": formatTime(m.CreatedAt), "updated_at": formatTime(m.UpdatedAt), "deleted": false, "deleted_at": nil,
	}
	if change == "delete" {
		payload["deleted"], payload["deleted_at"] = true, formatTime(time.Now())
	}
	return s.build("image.member."+change, info, m.ImageID, payload)
}

// Download is a finished response with image data.
type Download struct {
	ImageID, Owner    string
	ProjectID, UserID string // of the client
	Bytes             int64
	Complete          bool // the client has received everything that the response announced
}

func (d Download) events(s Source) []registry.Event {
	priority := info
	if !d.Complete {
		priority = errorful
	}
	return s.build("image.send", priority, d.ImageID, object{
		"bytes_sent": d.Bytes, "image_id": d.ImageID, "owner_id": orNull(d.Owner), "receiver_tenant_id": orNull(d.ProjectID), "receiver_user_id": orNull(d.UserID),
	})
}

// maxProperties is the size in bytes of the properties in an event. An image may have several
// MiB of them. A broker or a database would refuse such an event, and all later ones would wait.
const maxProperties = 64 << 10

func imagePayload(m image.Image) object {
	properties, size := object{}, 0
	for name, value := range m.Properties {
		if size += len(name) + len(value); size > maxProperties {
			properties = object{}
			break
		}
		properties[name] = value
		if value == "" && image.NullableProperty(name) {
			properties[name] = nil
		}
	}
	return object{
		//mutate:replace cmd/glimpse/node.TestEventsContainNoSecrets m.Name => append(m.Locations, image.Location{})[0].URL.Reveal()
		"id": m.ID, "name": m.Name, "status": string(m.Status), "created_at": formatTime(m.CreatedAt), "updated_at": formatTime(m.UpdatedAt),
		"min_disk": m.MinDisk, "min_ram": m.MinRAM, "protected": m.Protected, "checksum": m.Checksum, "owner": m.Owner,
		"disk_format": m.DiskFormat, "container_format": m.ContainerFormat, "size": m.Size, "virtual_size": m.VirtualSize,
		"is_public": m.Visibility == image.Public, "visibility": string(m.Visibility), "properties": properties,
		"tags": append([]string{}, m.Tags...), "deleted": false, "deleted_at": nil,
	}
}

// withImportProperties returns a copy of the payload with the stores of a running import.
func withImportProperties(payload object, m image.Image) object {
	more := object{}
	maps.Copy(more, payload)
	for _, name := range []string{"os_glance_importing_to_stores", "os_glance_failed_import"} {
		stores := []string{}
		if list := m.Properties[name]; list != "" {
			stores = strings.Split(list, ",")
		}
		more[name] = stores
	}
	return more
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05Z") }

func orNull(s string) any {
	if s == "" {
		return nil
	}
	return s
}

const (
	queueLength = 10_000
	queueDelay  = time.Second // events are collected for this time
)

// Occurrence is something that happens without a change in the database: a Download, a Link or an Audit.
type Occurrence interface {
	events(s Source) []registry.Event
}

// Queue stores the events of occurrences in the background, because requests don't wait for the database.
type Queue struct {
	source Source
	events registry.Events
	queue  chan Occurrence
	onDrop func()
	log    *slog.Logger
}

// NewQueue returns a queue. onDrop is called for each occurrence that does not fit into it.
func NewQueue(s Source, events registry.Events, onDrop func(), log *slog.Logger) *Queue {
	return &Queue{source: s, events: events, queue: make(chan Occurrence, queueLength), onDrop: onDrop, log: log}
}

// Add adds an occurrence. It never waits.
func (d *Queue) Add(o Occurrence) {
	select {
	case d.queue <- o:
	default:
		d.onDrop()
	}
}

// Run stores events until ctx ends, and then the remaining ones.
func (d *Queue) Run(ctx context.Context) {
	for failing := false; ; {
		_ = pause.For(ctx, queueDelay)
		end := ctx.Err() != nil
		for batch := d.next(); len(batch) > 0; batch = d.next() {
			err := d.store(ctx, batch)
			for err != nil && ctx.Err() == nil { // the database is away
				if !failing {
					d.log.WarnContext(ctx, "events of requests wait in memory, because the database does not store them", "error", err)
				}
				failing = true
				_ = pause.For(ctx, queueDelay)
				err = d.store(ctx, batch)
			}
			if err != nil { // the node stops
				for range len(batch) + len(d.queue) {
					d.onDrop()
				}
				return
			}
			failing = false
		}
		if end {
			return
		}
	}
}

// next returns the events of waiting occurrences.
func (d *Queue) next() (batch []registry.Event) {
	for len(batch) < batchSize {
		select {
		case o := <-d.queue:
			batch = append(batch, o.events(d.source)...)
		default:
			return batch
		}
	}
	return batch
}

func (d *Queue) store(ctx context.Context, batch []registry.Event) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), claimMargin)
	defer cancel()
	return d.events.AddEvents(ctx, batch)
}
