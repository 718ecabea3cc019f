// Package valkeyscript makes Lua scripts safe in a Valkey Cluster that is being resharded.
//
// A reshard moves a slot key by key, and Valkey routes a script only by the keys that the call declares. A script that derives
// further key names from its data would run on whichever server has the declared key, miss the keys on the other server, and
// create them again. The duplicates then abort the reshard.
//
// Both servers reject a call with TRYAGAIN if it declares several keys of a moving slot and one of them is missing. A call that
// declares a key that never exists therefore runs only while one server has the whole slot.
package valkeyscript

// Keys returns the keys to declare for a script that also uses undeclared keys with the hash tag of key. key is KEYS[1].
func Keys(key string) []string { return []string{key, key + ":absent"} }
