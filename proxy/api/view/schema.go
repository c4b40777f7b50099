package view

import (
	"maps"

	"glimpse/registry/image"
)

// schemaOf returns the schema of a type, or of a list of types. more are pairs of keyword and value.
func schemaOf(kind any, more ...any) map[string]any {
	s := map[string]any{"type": kind}
	for i := 0; i < len(more); i += 2 {
		s[more[i].(string)] = more[i+1]
	}
	return s
}

func described(kind any, description string, more ...any) map[string]any {
	return schemaOf(kind, append(more, "description", description)...)
}

// links returns the links of a schema: pairs of relation and address.
func links(pairs ...string) (list []any) {
	for i := 0; i < len(pairs); i += 2 {
		list = append(list, map[string]any{"rel": pairs[i], "href": pairs[i+1]})
	}
	return list
}

// ImageSchema returns the JSON schema of an image. properties are the schemas of custom properties.
func ImageSchema(diskFormats, containerFormats []string, properties map[string]any) map[string]any {
	props := imageProperties(diskFormats, containerFormats)
	maps.Copy(props, properties)
	return map[string]any{
		"name": "image", "properties": props, "additionalProperties": schemaOf("string"),
		"links": links("self", "{self}", "enclosure", "{file}", "describedby", "{schema}"),
	}
}

func imageProperties(diskFormats, containerFormats []string) map[string]any {
	strOrNull, intOrNull := []string{"null", "string"}, []string{"null", "integer"}
	readOnly := func(kind any, description string, more ...any) map[string]any {
		return described(kind, description, append(more, "readOnly", true)...)
	}
	count := func(description string) map[string]any {
		return described("integer", description, "minimum", 0, "maximum", 1<<31-1)
	}
	return map[string]any{
		"id":               described("string", "Identifier of the image.", "pattern", image.IDPattern),
		"name":             described(strOrNull, "Name of the image.", "maxLength", 255),
		"status":           readOnly("string", "Status of the image.", "enum", []string{"queued", "saving", "active", "killed", "deleted", "uploading", "importing", "pending_delete", "deactivated"}),
		"visibility":       described("string", "Scope of the projects that can see the image.", "enum", []string{"community", "public", "private", "shared"}),
		"protected":        described("boolean", "A protected image can't be deleted."),
		"os_hidden":        described("boolean", "A hidden image appears only in lists with os_hidden=true."),
		"checksum":         readOnly(strOrNull, "MD5 hash of the data.", "maxLength", 32),
		"os_hash_algo":     readOnly(strOrNull, "Algorithm of os_hash_value.", "maxLength", 64),
		"os_hash_value":    readOnly(strOrNull, "Hash of the data in hexadecimal form.", "maxLength", 128),
		"owner":            described(strOrNull, "Id of the project that owns the image.", "maxLength", 255),
		"size":             readOnly(intOrNull, "Size of the data in bytes."),
		"virtual_size":     readOnly(intOrNull, "Size of the virtual disk in bytes."),
		"container_format": described(strOrNull, "Format of the container.", "enum", withNull(containerFormats)),
		"disk_format":      described(strOrNull, "Format of the disk.", "enum", withNull(diskFormats)),
		"created_at":       readOnly("string", "Time when the image was created."),
		"updated_at":       readOnly("string", "Time of the last change."),
		"tags":             described("array", "Tags of the image.", "items", schemaOf("string", "maxLength", 255)),
		"direct_url":       readOnly("string", "URL of the data."),
		"min_ram":          count("Memory that the image needs to boot, in MiB."),
		"min_disk":         count("Disk size that the image needs to boot, in GiB."),
		"self":             readOnly("string", "Path of the image."),
		"file":             readOnly("string", "Path of the data."),
		"stores":           readOnly("string", "Ids of the stores that contain the data, separated by commas."),
		"schema":           readOnly("string", "Path of this schema."),
		"locations":        described("array", "All locations of the data.", "items", locationSchema()),
	}
}

func locationSchema() map[string]any {
	hashes := map[string]any{
		"checksum": schemaOf("string", "minLength", 32, "maxLength", 32), "os_hash_algo": schemaOf("string", "maxLength", 64), "os_hash_value": schemaOf("string", "maxLength", 128),
	}
	return schemaOf("object", "required", []string{"url", "metadata"}, "properties", map[string]any{
		"url": schemaOf("string", "maxLength", 255), "metadata": schemaOf("object"),
		"validation_data": schemaOf("object", "writeOnly", true, "additionalProperties", false, "required", []string{"os_hash_algo", "os_hash_value"}, "properties", hashes),
	})
}

func withNull(words []string) []any {
	list := []any{nil}
	for _, w := range words {
		list = append(list, w)
	}
	return list
}

// ImagesSchema returns the JSON schema of an image list.
func ImagesSchema(imageSchema map[string]any) map[string]any {
	return collectionSchema("images", imageSchema)
}

// MemberSchema returns the JSON schema of an image member.
func MemberSchema() map[string]any {
	return map[string]any{"name": "member", "properties": map[string]any{
		"created_at": described("string", "Time when the project became a member."), "updated_at": described("string", "Time of the last change."),
		"image_id":  described("string", "Id of the shared image.", "pattern", image.IDPattern),
		"member_id": described("string", "Id of the project that is a member."), "schema": schemaOf("string", "readOnly", true),
		"status": described("string", "Whether the project has accepted the image.", "enum", []string{"pending", "accepted", "rejected"}),
	}}
}

// MembersSchema returns the JSON schema of a list of image members.
func MembersSchema() map[string]any { return unpagedSchema("members", MemberSchema()) }

// unpagedSchema returns the schema of a list without links to other pages.
func unpagedSchema(name string, item map[string]any) map[string]any {
	v := collectionSchema(name, item)
	delete(v["properties"].(map[string]any), "first")
	delete(v["properties"].(map[string]any), "next")
	v["links"] = links("describedby", "{schema}")
	return v
}

// TaskSchema returns the JSON schema of a task.
func TaskSchema() map[string]any {
	s := taskSchema()
	maps.Copy(s["properties"].(map[string]any), map[string]any{
		"input":   described([]string{"null", "object"}, "Parameters of the task."),
		"result":  described([]string{"null", "object"}, "Result of the task."),
		"message": described("string", "Message for users, usually the reason of a failure."),
	})
	return s
}

// TasksSchema returns the JSON schema of a list of tasks, which omits some fields.
func TasksSchema() map[string]any { return unpagedSchema("tasks", taskSchema()) }

func taskSchema() map[string]any {
	readOnly := schemaOf("string", "readOnly", true)
	return map[string]any{"name": "task", "properties": map[string]any{
		"id":         described("string", "Identifier of the task.", "pattern", image.IDPattern),
		"type":       described("string", "Type of the task.", "enum", []string{"import", "api_image_import", "location_import"}),
		"status":     described("string", "Status of the task.", "enum", []string{"pending", "processing", "success", "failure"}),
		"owner":      described("string", "Id of the project that owns the task."),
		"image_id":   described("string", "Image of the task."),
		"request_id": described("string", "Id of the request that created the task."),
		"user_id":    described("string", "User that created the task."),
		"created_at": described("string", "Time when the task was created."),
		"updated_at": described("string", "Time of the last change."),
		"expires_at": described([]string{"null", "string"}, "Time when the task is removed."),
		"self":       readOnly, "schema": readOnly,
	}}
}

func collectionSchema(name string, item map[string]any) map[string]any {
	str := schemaOf("string")
	return map[string]any{
		"name":       name,
		"properties": map[string]any{name: schemaOf("array", "items", item), "first": str, "next": str, "schema": str},
		"links":      links("first", "{first}", "next", "{next}", "describedby", "{schema}"),
	}
}
