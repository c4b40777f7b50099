package adopt

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"glimpse/registry/base/osloconfig"

	"go.yaml.in/yaml/v3"
	"golang.org/x/sys/unix"
)

// glanceStore is the section for the stores of a Glance without enabled_backends.
const glanceStore = "glance_store"

const backendDefaults = "backend_defaults"

type store struct {
	*converter
	id      string
	section string
}

// storeDrivers contains the functions that convert a store, by its type.
var storeDrivers = map[string]func(store){
	"file": store.convertFile, "http": store.convertHTTP, "rbd": store.convertRBD, "s3": store.convertS3, "swift": store.convertSwift,
}

func (c *converter) convertStores() {
	backends, ok := c.get("DEFAULT", "enabled_backends")
	if !ok {
		c.convertSingleStore()
		return
	}
	pairs, err := backends.Pairs()
	if err != nil || len(pairs) == 0 {
		c.Report.add(Action, backends.Name, "the value has not the form id:type, id:type: set stores")
		return
	}
	for _, p := range pairs {
		c.convertStore(p.Key, p.Value, p.Key, backends)
	}
	preferred, _ := c.get(glanceStore, "default_backend")
	c.setDefaultStore(preferred.Text, preferred)
	c.ignore(glanceStore, "stores default_store", "enabled_backends replaces it")
}

// convertSingleStore converts the stores of a Glance without store ids. Their ids are their types.
func (c *converter) convertSingleStore() {
	kinds := []string{"file", "http"}
	v, given := c.get(glanceStore, "stores", osloconfig.Name{Section: "DEFAULT", Option: "stores"}, osloconfig.Name{Section: "DEFAULT", Option: "known_stores"})
	if given {
		kinds = nil
		for _, kind := range v.List() {
			kinds = append(kinds, storeKind(kind))
		}
	}
	v.Name = osloconfig.Name{Section: glanceStore, Option: "stores"}
	for _, kind := range slices.Compact(slices.Sorted(slices.Values(kinds))) {
		c.convertStore(kind, kind, glanceStore, v)
	}
	preferred, ok := c.get(glanceStore, "default_store", osloconfig.Name{Section: "DEFAULT", Option: "default_store"})
	if !ok {
		preferred = osloconfig.Value{Name: osloconfig.Name{Section: glanceStore, Option: "default_store"}, Text: "file"}
	}
	c.setDefaultStore(storeKind(preferred.Text), preferred)
}

// storeKind returns the type of a store for a type, a URL scheme or the name of a Python class.
func storeKind(name string) string {
	name = strings.TrimSuffix(strings.TrimPrefix(name, "glance.store."), ".Store")
	name, _, _ = strings.Cut(name, "+")
	if kind, ok := map[string]string{"filesystem": "file", "https": "http", "vsphere": "vmware", "vmware_datastore": "vmware"}[name]; ok {
		return kind
	}
	return name
}

// setDefaultStore selects the store for uploads, or another one if Glimpse lacks it, or none beside web servers.
func (c *converter) setDefaultStore(id string, from osloconfig.Value) {
	var writable []string
	for _, k := range c.document.keys {
		if parts := strings.Split(k.path, "."); parts[0] == "stores" && parts[2] == "type" && k.value.Value != "http" {
			writable = append(writable, parts[1])
		}
	}
	if slices.Contains(writable, id) {
		c.set("default_store", id, from)
		return
	}
	from.Name.Section = glanceStore
	from.Name.Option = cmp.Or(from.Name.Option, "default_backend")
	if len(writable) == 0 {
		c.Report.add(Check, from.Name, "no store accepts uploads. Users can add images on web servers, as before")
		c.document.set("default_store", "", "there is no store for uploads")
		return
	}
	c.Report.add(Action, from.Name, "Glimpse lacks this store, and uploads go to "+strconv.Quote(writable[0])+". Check default_store")
	c.document.set("default_store", writable[0], "Glimpse lacks the store "+strconv.Quote(id))
}

func (c *converter) convertStore(id, kind, section string, from osloconfig.Value) {
	s := store{c, id, section}
	if strings.ContainsAny(id, ". ") {
		c.Report.add(Action, from.Name, fmt.Sprintf("Glimpse accepts letters, digits, - and _ in store ids: keep a Glance for the images in %.64q", id))
		return
	}
	convert, ok := storeDrivers[kind]
	if !ok {
		c.Report.add(Action, from.Name, fmt.Sprintf("Glimpse has no stores of the type %.20q. As long as Glance runs, copy the images of the store %.64q to another store, with openstack image import --method copy-image", kind, id))
		s.skip(storeOptions[kind], "Glimpse has no such store")
		return
	}
	c.set("stores."+id+".type", kind, from)
	s.copy("store_description", "description", toText)
	s.copy("weight", "weight", toCount)
	convert(s)
	if kind == "s3" || kind == "swift" {
		c.proxyUsers = append(c.proxyUsers, "stores."+id)
	}
}

// get returns a setting of the store. The section backend_defaults contains values for all stores.
func (s store) get(option string) (osloconfig.Value, bool) {
	own, isSet := s.Get(s.section, option)
	if s.section == glanceStore || isSet && (own.Text != "" || !slices.Contains(storeNumbers, option)) {
		return s.converter.get(s.section, option)
	}
	return s.converter.get(backendDefaults, option)
}

func (s store) set(key string, value any, from osloconfig.Value) {
	s.converter.set("stores."+s.id+"."+key, value, from)
}

// skip reports a setting of the store without effect.
func (s store) skip(options, reason string) {
	for option := range strings.FieldsSeq(options) {
		if v, ok := s.get(option); ok {
			s.Report.add(NoEffect, v.Name, reason)
		}
	}
}

func (s store) copy(option, key string, convert conversion) {
	if v, ok := s.get(option); ok {
		s.converter.copy("stores."+s.id+"."+key, v, convert)
	}
}

func (s store) copyPath(option, key string) {
	if v, ok := s.get(option); ok {
		s.setPath("stores."+s.id+"."+key, v, false)
	}
}

func (s store) convertFile() {
	var folders []string
	all := s.GetAll(s.section, "filesystem_store_datadirs")
	single, hasSingle := s.get("filesystem_store_datadir")
	if len(all) == 0 && !hasSingle && s.section != glanceStore {
		all = s.GetAll(backendDefaults, "filesystem_store_datadirs")
	}
	if hasSingle && len(all) == 0 {
		folders = []string{single.Text}
		s.set("path", single.Text, single)
	}
	var paths []map[string]any
	for _, v := range all {
		path, priority, _ := strings.Cut(v.Text, ":")
		entry := map[string]any{"path": strings.TrimSpace(path)}
		if n, err := strconv.Atoi(strings.TrimSpace(priority)); err == nil && n != 0 {
			entry["priority"] = n
		}
		paths, folders = append(paths, entry), append(folders, strings.TrimSpace(path))
	}
	if len(paths) > 0 {
		s.set("paths", paths, all[0])
	}
	if len(folders) == 0 {
		folders = []string{"/var/lib/glance/images"}
		s.document.set("stores."+s.id+".path", folders[0], "Glance's default")
	}
	for _, folder := range folders {
		s.Paths = append(s.Paths, Path{"stores." + s.id + ".path", folder, true})
	}
	if kind := findNetworkMount(folders); kind != "" {
		s.document.set("stores."+s.id+".shared", true, "the folder is on "+kind)
	} else {
		s.document.set("stores."+s.id+".shared", false, "set it to true if all nodes mount the folder")
	}
	if v, ok := s.get("filesystem_store_file_perm"); ok {
		if mode, err := strconv.ParseUint(strings.TrimPrefix(v.Text, "0o"), 8, 16); err != nil {
			s.Report.add(Action, v.Name, "the value is not a mode such as 0640: set stores."+s.id+".file_perm")
		} else {
			s.set("file_perm", &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!int", Value: fmt.Sprintf("%#04o", mode)}, v)
		}
	}
	s.copy("filesystem_thin_provisioning", "thin_provisioning", toFlag)
	s.copyPath("filesystem_store_metadata_file", "metadata_file")
	s.convertFolderTimeout()
	s.skip("filesystem_store_chunk_size", "Glimpse chooses the size of its reads and writes itself")
	s.skip("filesystem_store_thread_pool_size filesystem_store_threadpool_threshold", "Glimpse limits the threads of each folder itself, and its status names a folder that does not respond")
}

// maxStoreTimeout is the limit of the key timeout, in seconds.
const maxStoreTimeout = 3600

func (s store) convertFolderTimeout() {
	v, ok := s.get("filesystem_store_timeout")
	if !ok {
		return
	}
	switch seconds, err := v.Int(); {
	case err != nil || seconds < 0:
		s.Report.add(Action, v.Name, "the value is not a number of seconds: set stores."+s.id+".timeout")
	case seconds == 0:
		s.Report.add(NoEffect, v.Name, "Glimpse never waits for a folder without a limit, see stores."+s.id+".timeout")
	default:
		s.set("timeout", fmt.Sprint(min(seconds, maxStoreTimeout), "s"), v)
	}
}

func (s store) convertHTTP() {
	s.copyPath("https_ca_certificates_file", "ca_file")
	if _, ok := s.get("https_insecure"); ok {
		s.copy("https_insecure", "insecure", toFlag)
	} else if _, hasCA := s.get("https_ca_certificates_file"); !hasCA {
		s.document.set("stores."+s.id+".insecure", false, "Glance's default is true: it checks no certificates")
	}
	v, ok := s.get("http_proxy_information")
	if !ok {
		return
	}
	s.proxySettings = append(s.proxySettings, v.Name)
	pairs, err := v.Pairs()
	if err != nil || len(pairs) == 0 || slices.ContainsFunc(pairs, func(p osloconfig.Pair) bool { return p.Value != pairs[0].Value }) {
		s.Report.add(Action, v.Name, "Glimpse uses one proxy for all URLs: set stores."+s.id+".proxy")
		return
	}
	proxy := pairs[0].Value
	if !strings.Contains(proxy, "://") {
		proxy = "http://" + proxy
	}
	s.set("proxy", proxy, v)
}

func (s store) convertRBD() {
	s.copy("rbd_store_pool", "pool", toText)
	s.copy("rbd_store_user", "user", toText)
	s.copyPath("rbd_store_ceph_conf", "conf")
	s.copy("rbd_store_chunk_size", "chunk_size", toMiB)
	s.copy("rbd_thin_provisioning", "thin_provisioning", toFlag)
	if v, ok := s.get("rados_connect_timeout"); ok {
		if n, err := v.Int(); err == nil && n > 0 {
			s.set("connect_timeout", fmt.Sprint(n, "s"), v)
		} else {
			s.Report.add(NoEffect, v.Name, "it selects the default, see connect_timeout")
		}
	}
	if is, _, v := s.flag("DEFAULT", "show_image_direct_url"); is && !s.hasSites() { // other sites need the cache
		s.set("cache", "off", v) // compute hosts clone the images inside Ceph
	}
	s.skip("rbd_store_replication rbd_store_crush_rule", "it belongs to the tool that creates the pool")
}

func (s store) convertS3() {
	if v, ok := s.get("s3_store_host"); ok {
		endpoint := v.Text
		if !strings.Contains(endpoint, "://") {
			endpoint = "http://" + endpoint
		}
		s.set("endpoint", endpoint, v)
	}
	s.copy("s3_store_bucket", "bucket", toText)
	s.copy("s3_store_access_key", "access_key", toText)
	s.copy("s3_store_secret_key", "secret_key", toText)
	s.checkLocations("s3_store_secret_key", "older than 2026.2")
	s.copy("s3_store_region_name", "region", toText)
	s.copy("s3_store_bucket_url_format", "url_format", toText)
	s.copyPath("s3_store_cacert", "cacert")
	s.copy("s3_store_create_bucket_on_put", "create_bucket", toFlag)
	s.skip("s3_store_large_object_size s3_store_large_object_chunk_size s3_store_thread_pools", "Glimpse chooses the parts of an upload itself, see part_size")
	s.skip("s3_store_enable_data_integrity_protection s3_store_request_checksum_calculation",
		"Glimpse finds out by itself which checksum the server needs, also for a bucket with Object Lock")
	s.skip("s3_store_response_checksum_validation", "Glimpse compares the data of a store with the hashes of its images")
}

// checkLocations explains which Glance needs the credentials in the locations of images.
func (s store) checkLocations(option, which string) {
	if v, ok := s.get(option); ok {
		s.Report.add(Check, v.Name, "a Glance "+which+" can't read the images that Glimpse writes to this store. While such a Glance runs, set location_credentials: true for the store")
	}
}

func (s store) convertSwift() {
	s.copyPath("swift_store_config_file", "config_file")
	s.copy("default_swift_reference", "default_swift_reference", toText)
	if _, ok := s.get("swift_store_config_file"); !ok {
		s.copy("swift_store_auth_address", "auth_url", toText)
		s.copy("swift_store_user", "user", toText)
		s.copy("swift_store_key", "key", toText)
		s.checkLocations("swift_store_key", "without swift_store_config_file")
		s.copy("swift_store_application_credential_id", "application_credential_id", toText)
		s.copy("swift_store_application_credential_secret", "application_credential_secret", toText)
	}
	s.copy("swift_store_auth_version", "auth_version", toCount)
	s.copy("swift_store_container", "container", toText)
	s.copy("swift_store_multiple_containers_seed", "multiple_containers_seed", toCount)
	s.copy("swift_store_create_container_on_put", "create_container_on_put", toFlag)
	s.copy("swift_store_multi_tenant", "multi_tenant", toFlag)
	if v, ok := s.get("swift_store_admin_tenants"); ok && len(v.List()) > 0 {
		s.set("admin_tenants", v.List(), v)
	}
	s.copy("swift_store_region", "region", toText)
	s.copy("swift_store_endpoint", "endpoint", toText)
	s.copy("swift_store_endpoint_type", "endpoint_type", toText)
	s.copy("swift_store_service_type", "service_type", toText)
	s.copyPath("swift_store_cacert", "cacert")
	s.copy("swift_store_auth_insecure", "auth_insecure", toFlag)
	s.copy("swift_store_expire_soon_interval", "expire_soon_interval", toCount)
	if v, ok := s.get("swift_store_retry_get_count"); ok {
		if n, err := v.Int(); err == nil && n > 0 {
			s.set("retries", n, v)
		} else {
			s.Report.add(NoEffect, v.Name, "it selects the default, see retries")
		}
	}
	s.skip("swift_store_large_object_size swift_store_large_object_chunk_size", "Glimpse writes segments of 64 MiB, see large_object_chunk_size. It reads all sizes")
	s.skip("swift_store_project_id swift_store_project_name", "an application credential belongs to one project")
	s.skip("swift_store_use_trusts swift_store_ssl_compression swift_buffer_on_upload swift_upload_buffer_dir", "Glimpse needs no such setting")
	if _, ok := s.get("swift_store_config_file"); ok {
		s.skip("swift_store_user swift_store_key swift_store_auth_address", "config_file contains the accounts")
	}
}

// networkFileSystems contains the names of file systems that several machines can mount.
var networkFileSystems = map[int64]string{
	unix.NFS_SUPER_MAGIC: "NFS", unix.CEPH_SUPER_MAGIC: "CephFS", unix.SMB_SUPER_MAGIC: "SMB", unix.SMB2_SUPER_MAGIC: "SMB", unix.CIFS_SUPER_MAGIC: "SMB",
	unix.OCFS2_SUPER_MAGIC: "OCFS2", unix.V9FS_MAGIC: "9P", unix.AFS_SUPER_MAGIC: "AFS",
	0x01161970: "GFS2", 0x0bd00bd0: "Lustre", 0x47504653: "GPFS",
}

// findNetworkMount returns the name of the file system if all folders are on network file systems.
func findNetworkMount(folders []string) (name string) {
	for _, folder := range folders {
		var st unix.Statfs_t
		if err := unix.Statfs(folder, &st); err != nil {
			return ""
		}
		if name = networkFileSystems[int64(st.Type)&0xffffffff]; name == "" {
			return ""
		}
	}
	return name
}
