package kinds

import "strings"

// methodNames is indexed by methodNumber.
var methodNames = [...]string{"OTHER", "GET", "HEAD/OPTIONS", "POST", "PUT/PATCH/DELETE"}

// Pattern describes the kind's requests to a person, as in "GET /*/*/blame/*/**". A Kind keeps no URL, so it needs the arguments of Parse for
// one of them. The pattern has only words that all requests of the kind share, and that show permits. Pattern needs no lock, and k may be nil.
// The pattern of an operation is its name.
func (k *Kind) Pattern(method, target string, show func(word string) bool) string {
	if k != nil && k.operation != "" {
		return k.operation
	}
	u := Parse(method, target, 0)
	path, query, _ := strings.Cut(target, "?")
	path = strings.Trim(path, "/")
	var b strings.Builder
	b.WriteString(methodNames[u.shape.method] + " ")
	last := ""
	for at, segment := range strings.SplitN(path, "/", maxDepth) {
		switch {
		case at == maxDepth-1:
			last = "**"
		case path == "", at < maxSegments && k.requires(u.words[at]) && show(segment):
			last = segment
		default:
			last = "*"
		}
		b.WriteString("/" + last)
	}
	if u.shape.hasExtension && strings.HasPrefix(last, "*") {
		if extension := path[strings.LastIndexByte(path, '.'):]; k.requires(wordOf(extensionPlace, extension)) && show(extension) {
			b.WriteString(extension)
		}
	}
	if u.shape.hasQuery {
		b.WriteString("?" + k.queryPattern(query, show))
	}
	return b.String()
}

// queryPattern returns the first parameter that the kind requires, or "*".
func (k *Kind) queryPattern(query string, show func(word string) bool) string {
	for parameter := range strings.SplitSeq(query, "&") {
		name, value, _ := strings.Cut(parameter, "=")
		switch {
		case !show(name):
		case k.requires(wordOf(parameterPlace, parameter)) && show(value):
			return parameter
		case k.requires(wordOf(parameterPlace, parameter)), k.requires(wordOf(parameterPlace, name)):
			return name + "=*"
		}
	}
	return "*"
}
