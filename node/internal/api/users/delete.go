package users

import (
	"io"
	"log/slog"
	"net/http"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/erasure"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// DeleteRoute returns DELETE /users/{id}.
func DeleteRoute(service *erasure.Service, logger *slog.Logger) mux.Route {
	serve := func(w http.ResponseWriter, r *http.Request) {
		user, err := userToDelete(r)
		if err != nil {
			httpjson.Error(w, http.StatusBadRequest, apiwire.AsFault(err).Detail)
			return
		}
		done, err := service.Delete(r.Context(), user)
		switch {
		case fault.Is(err, fault.Conflict):
			httpjson.Error(w, http.StatusConflict, apiwire.AsFault(err).Detail)
		case err != nil:
			w.Header().Set("Retry-After", "1")
			httpjson.Error(w, http.StatusServiceUnavailable, apiwire.AsFault(err).Detail)
		default:
			logger.InfoContext(r.Context(), "user deleted", // without the ID, because the log would keep it
				"jobs", done.Removed.Jobs, "sessions", done.Removed.Sessions, "skipped_nodes", len(done.SkippedNodes))
			httpjson.Write(w, http.StatusOK, done)
		}
	}
	return mux.Route{Pattern: "DELETE /users/{id}", Access: mux.API, Handler: http.HandlerFunc(serve)}
}

func userToDelete(r *http.Request) (erasure.User, error) {
	params, err := apiwire.ParseParams(r.URL.RawQuery, "host")
	user := erasure.User{ID: r.PathValue("id"), Host: params.Get("host")}
	bodyBytes, _ := io.ReadFull(r.Body, make([]byte, 1))
	switch {
	case err != nil:
	case bodyBytes > 0:
		err = fault.New(fault.Invalid, "the body must be empty; host belongs in the query string")
	case strings.Contains(user.ID, "\x00"): // the node's own records have such IDs
		err = fault.New(fault.Invalid, "the user's ID must not contain a NUL, got %.64q", user.ID)
	case user.Host != "" && (sitesession.HostName(user.Host) == "" || !httpguts.ValidHostHeader(user.Host)):
		err = fault.New(fault.Invalid, "host must be a host name in ASCII, such as app.example.com, got %.64q", user.Host)
	}
	return user, err
}
