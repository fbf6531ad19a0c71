/* This library is preloaded into `initdb` if the user id has no account, as with `docker run --user`. PostgreSQL looks
 * up the name of its user, and gives up without one. */
#include <pwd.h>

struct passwd *getpwuid(uid_t user) {
    static struct passwd account = {.pw_name = "postgres", .pw_passwd = "", .pw_gecos = "", .pw_dir = "/", .pw_shell = ""};
    account.pw_uid = user;
    return &account;
}

int getpwuid_r(uid_t user, struct passwd *account, char *, size_t, struct passwd **result) {
    *account = *getpwuid(user);
    *result = account;
    return 0;
}
