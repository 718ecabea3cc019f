package activation

import (
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func inherited(t *testing.T) (_ Sockets, port string) {
	l := must(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))
	defer l.Close()
	s := must(newSocket(must(l.File())))
	t.Cleanup(func() { s.file.Close() })
	return Sockets{s}, ":" + strconv.Itoa(s.addr.Port)
}

func TestConnectionWaitsForTheNextListener(t *testing.T) {
	sockets, port := inherited(t)
	for _, host := range []string{"127.0.0.1", "localhost", "", "0.0.0.0", "[::]"} {
		client := must(net.Dial("tcp", "127.0.0.1"+port))
		l := must(sockets.Listen(t.Context(), "tcp", host+port))
		must(l.Accept()).Close()
		client.Close()
		l.Close()
	}
	if unused := sockets.Unused(); unused != nil {
		t.Errorf("unused: %v", unused)
	}
}

func TestOtherAddressesLeaveTheSocketUnused(t *testing.T) {
	sockets, port := inherited(t)
	must(sockets.Listen(t.Context(), "tcp", "127.0.0.1:0")).Close()
	sockets[0].addr.IP = net.IPv6unspecified
	if _, err := sockets.Listen(t.Context(), "tcp", "localhost"+port); err == nil || !strings.Contains(err.Error(), "ListenStream=127.0.0.1"+port) {
		t.Errorf("a public socket for a loopback address: %v", err)
	}
	if unused := sockets.Unused(); len(unused) != 1 {
		t.Errorf("unused: %v", unused)
	}
}

func TestOnlyOwnVariablesAreRead(t *testing.T) {
	for pid, fails := range map[int]bool{os.Getpid(): true, os.Getppid(): false} {
		env := map[string]string{"LISTEN_PID": strconv.Itoa(pid), "LISTEN_FDS": "-1"}
		if _, err := Inherit(func(name string) string { return env[name] }); (err != nil) != fails {
			t.Errorf("%v: %v", env, err)
		}
	}
}
