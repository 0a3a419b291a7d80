/* The static C++ library of Debian 12 calls this function for std::random_device, and glibc has it only from 2.36 on. */

#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

__attribute__((visibility("hidden"))) uint32_t arc4random(void) {
    uint32_t value;
    /* The caller has no way to handle a failure. glibc aborts too. */
    if (getentropy(&value, sizeof value) != 0) {
        abort();
    }
    return value;
}
