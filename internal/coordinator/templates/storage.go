package templates

import "github.com/gangd/gangd/internal/coordinator/msg"

// Storage returns where the newest version of a template lets gangs write, or the zero value if that is unknown.
func (r *Registry) Storage(name string) msg.TemplateStorage {
	if k := r.byName[name]; k != nil {
		return k.storage
	}
	return msg.TemplateStorage{}
}

// TakeStorageChanges lists the templates whose Storage has changed since the last call.
func (r *Registry) TakeStorageChanges() (names []string) {
	names, r.storageChanges = r.storageChanges, nil
	return names
}

func (r *Registry) setStorage(k *template, version uint64, storage msg.TemplateStorage) {
	if version < k.storageVersion {
		return
	}
	if storage != k.storage {
		r.storageChanges = append(r.storageChanges, k.name)
	}
	k.storage, k.storageVersion = storage, version
}
