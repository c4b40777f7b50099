package view

import "maps"

// MetadefSchemas returns the JSON schemas of the metadata definitions API by the last part of their path.
func MetadefSchemas() map[string]map[string]any {
	str, readOnly := schemaOf("string"), schemaOf("string", "readOnly", true)
	time := described("string", "Time in UTC.", "readOnly", true, "format", "date-time")
	times := map[string]any{"created_at": time, "updated_at": time}

	namespace := withMembers(times, map[string]any{
		"namespace": upTo(80, "Unique name of the namespace."), "display_name": upTo(80, "Name of the namespace for users."),
		"description": upTo(500, "Description of the namespace for users."), "owner": upTo(255, "Id of the project that owns the namespace."),
		"visibility": map[string]any{"type": "string", "enum": []string{"public", "private"}, "description": "Whether all projects can see the namespace."},
		"protected":  map[string]any{"type": "boolean", "description": "Neither a protected namespace nor its definitions can be deleted."},
		"schema":     readOnly, "self": readOnly,
		"resource_type_associations": listOf(map[string]any{"name": str, "prefix": str, "properties_target": str}),
		"properties":                 refTo("property"),
		"objects":                    listOf(map[string]any{"name": str, "description": str, "required": refTo("stringArray"), "properties": refTo("property")}),
		"tags":                       listOf(map[string]any{"name": str}),
	})
	object := withMembers(times, map[string]any{
		"name": schemaOf("string", "maxLength", 80), "description": str, "required": refTo("stringArray"), "properties": refTo("property"), "schema": readOnly, "self": readOnly,
	})
	association := withMembers(times, map[string]any{
		"name": upTo(80, "Name of the resource type, as in Heat."), "prefix": upTo(80, "Precedes the names of the namespace's properties on resources of this type."),
		"properties_target": upTo(80, "Part of the resource that has the properties, if there are several."),
	})
	tag := withMembers(times, map[string]any{"name": schemaOf("string", "maxLength", 80)})

	schemas := map[string]map[string]any{
		"namespace":     closedSchema("namespace", namespace, metadefDefinitions(true), "namespace"),
		"object":        closedSchema("object", object, metadefDefinitions(true), "name"),
		"resource_type": closedSchema("resource_type_association", association, nil, "name"),
		"property":      closedSchema("property", propertyMembers(), metadefDefinitions(false), "type", "title", "name"),
		"tag":           closedSchema("tag", tag, nil, "name"),
	}
	schemas["namespaces"] = closedCollection("namespaces", schemas["namespace"])
	schemas["objects"] = closedCollection("objects", schemas["object"])
	schemas["resource_types"] = closedCollection("resource_type_associations", schemas["resource_type"])
	schemas["tags"] = closedCollection("tags", schemas["tag"])

	// A list of properties is an object, and the names of its members are those of the properties.
	schemas["properties"] = closedCollection("properties", closedSchema("property", propertyMembers(), metadefDefinitions(false), "type", "title"))
	all := schemas["properties"]["properties"].(map[string]any)
	all["properties"] = map[string]any{"type": "object", "additionalProperties": all["properties"].(map[string]any)["items"]}
	return schemas
}

// closedSchema returns the schema of an object without further members.
func closedSchema(name string, members, definitions map[string]any, required ...string) map[string]any {
	s := map[string]any{"name": name, "properties": members, "additionalProperties": false, "required": required}
	if definitions != nil {
		s["definitions"] = definitions
	}
	return s
}

// closedCollection returns the schema of a list. It contains the definitions of its items.
func closedCollection(name string, item map[string]any) map[string]any {
	item = maps.Clone(item)
	definitions, ok := item["definitions"]
	delete(item, "definitions")
	s := collectionSchema(name, item)
	if ok {
		s["definitions"] = definitions
	}
	return s
}

// metadefDefinitions returns the schemas that other schemas refer to.
func metadefDefinitions(withProperty bool) map[string]any {
	names := schemaOf("array", "items", schemaOf("string"), "uniqueItems", true)
	d := map[string]any{
		"positiveInteger":         schemaOf("integer", "minimum", 0),
		"positiveIntegerDefault0": map[string]any{"allOf": []any{refTo("positiveInteger"), map[string]any{"default": 0}}},
		"stringArray":             names,
	}
	if withProperty {
		d["property"] = schemaOf("object", "additionalProperties", schemaOf("object", "required", []string{"title", "type"}, "properties", propertyMembers()))
	} else {
		names["minItems"] = 1
	}
	return d
}

// propertyMembers returns the members of a property.
func propertyMembers() map[string]any {
	str, boolean, number := schemaOf("string"), schemaOf("boolean"), schemaOf("number")
	kind := schemaOf("string", "enum", []any{"array", "boolean", "integer", "number", "object", "string", nil})
	return map[string]any{
		"name": schemaOf("string", "maxLength", 80), "title": str, "description": str, "type": kind,
		"operators": schemaOf("array", "items", str), "required": refTo("stringArray"), "readonly": boolean, "default": map[string]any{},
		"minimum": number, "maximum": number, "enum": schemaOf("array"), "pattern": schemaOf("string", "format", "regex"),
		"minLength": refTo("positiveIntegerDefault0"), "maxLength": refTo("positiveInteger"),
		"minItems": refTo("positiveIntegerDefault0"), "maxItems": refTo("positiveInteger"),
		"uniqueItems": schemaOf("boolean", "default", false), "additionalItems": boolean,
		"items": schemaOf("object", "properties", map[string]any{"type": kind, "enum": schemaOf("array")}),
	}
}

func upTo(length int, description string) map[string]any {
	return described("string", description, "maxLength", length)
}

func refTo(definition string) map[string]any {
	return map[string]any{"$ref": "#/definitions/" + definition}
}

func listOf(members map[string]any) map[string]any {
	return schemaOf("array", "items", schemaOf("object", "properties", members))
}

func withMembers(a, b map[string]any) map[string]any {
	all := maps.Clone(a)
	maps.Copy(all, b)
	return all
}
