// The system's resolver, for DNS records that `getaddrinfo` cannot look up, such as SRV.
#include <netinet/in.h>
#include <arpa/nameser.h>
#include <resolv.h>

// Tries the search list of resolv.conf, as look-ups of hosts do.
static inline int resolver_query(const char *name, int record_class, int type, unsigned char *answer, int answer_bytes) {
    return res_search(name, record_class, type, answer, answer_bytes);
}
