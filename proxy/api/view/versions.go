package view

import (
	"slices"
	"strings"
)

// TempURLVersion is the API version that adds temporary URLs. It is newer than all results of Versions.
const TempURLVersion = "v2.19"

// Versions returns the supported API versions, newest first. Some need several stores or image import.
func Versions(multiStore, imports bool) []string {
	v := []string{"v2.18", "v2.17", "v2.16", "v2.15", "v2.14", "v2.9", "v2.8", "v2.7", "v2.6", "v2.5", "v2.4", "v2.3", "v2.2", "v2.1", "v2.0"}
	if multiStore && imports {
		v = slices.Insert(v, 5, "v2.13", "v2.12", "v2.11", "v2.10")
	}
	return slices.DeleteFunc(v, func(id string) bool { return id == "v2.8" && !multiStore || id == "v2.6" && !imports })
}

// VersionsDocument returns the JSON form of the versions. base is the address of this service.
func VersionsDocument(versions []string, base string) map[string]any {
	list := make([]any, 0, len(versions))
	for i, id := range versions {
		status := "SUPPORTED"
		if i == 0 {
			status = "CURRENT"
		}
		list = append(list, map[string]any{
			"id": id, "status": status,
			"links": []any{map[string]any{"rel": "self", "href": strings.TrimRight(base, "/") + "/v2/"}},
		})
	}
	return map[string]any{"versions": list}
}

// StoreInfo is one store in the response of info/stores. The API has "true" instead of a boolean, and omits false.
type StoreInfo struct {
	ID          string `json:"id"`
	Description string `json:"description,omitempty"`
	Default     string `json:"default,omitempty"`
	ReadOnly    string `json:"read-only,omitempty"`
}

// StoreDetail is one store in the response of info/stores/detail, with settings under Glance's names.
type StoreDetail struct {
	StoreInfo
	Type       string         `json:"type"`
	Weight     int            `json:"weight"`
	Properties map[string]any `json:"properties"`
	TempURL    bool           `json:"temp_url_enabled,omitzero"`
}

// ImportInfo returns the list of import methods.
func ImportInfo(methods []string) map[string]any {
	return map[string]any{"import-methods": map[string]any{"description": "Import methods available.", "type": "array", "value": methods}}
}
