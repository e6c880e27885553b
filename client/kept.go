package client

import (
	"cmp"
	"strings"
	"sync"
)

// keptInstances are the instances that this client keeps alive, each by one Registration.
type keptInstances struct {
	mu   sync.Mutex
	each map[instanceKey]*Registration
}

type instanceKey struct{ name, id string }

// keyOf returns the key of an instance. Without an id, that is the service's name, as on the
// server.
func keyOf(name, id string) instanceKey {
	id = cmp.Or(id, name)
	return instanceKey{strings.ToLower(name), id}
}

func (k *keptInstances) get(key instanceKey) *Registration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.each[key]
}

// put makes r the Registration of the instance, and returns the one before, or nil.
func (k *keptInstances) put(key instanceKey, r *Registration) *Registration {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := k.each[key]
	k.each[key] = r
	return before
}

// remove removes r unless another Registration has replaced it.
func (k *keptInstances) remove(key instanceKey, r *Registration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.each[key] == r {
		delete(k.each, key)
	}
}

// take removes an instance, or with the id "" all instances of a service, and returns their
// Registrations.
func (k *keptInstances) take(name, id string) (taken []*Registration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for key, r := range k.each {
		if key.name == strings.ToLower(name) && (id == "" || key.id == id) {
			taken = append(taken, r)
			delete(k.each, key)
		}
	}
	return taken
}
