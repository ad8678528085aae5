/*
 * A PKCS#11 module in front of another one, whose HSM is lost, or refuses a function.
 *
 * DTA_HSM_MODULE   the module behind it, unless it was compiled with MODULE
 * DTA_HSM_CALLS    a file that gets a byte for each call, so that the processes of one command count together
 * DTA_HSM_LOST_AT  from this call on, counted from 1, every one is answered with CKR_DEVICE_REMOVED; 0: never
 * DTA_HSM_REFUSES  the function that is always answered with CKR_FUNCTION_REJECTED
 *
 * During each call it holds a shared lock on $SOFTHSM2_CONF, so a test can wait until none is under way.
 *
 * Every function of PKCS#11 takes at most eight words and returns one, so all are passed on alike.
 */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#ifndef MODULE
#define MODULE getenv("DTA_HSM_MODULE")
#endif

#define CKR_GENERAL_ERROR 0x05UL
#define CKR_DEVICE_REMOVED 0x32UL
#define CKR_FUNCTION_REJECTED 0x200UL

typedef unsigned long word;
typedef word (*function)(word, word, word, word, word, word, word, word);

/* CK_FUNCTION_LIST of version 2 */
struct list {
    unsigned char version[2];
    function functions[68];
};

static struct list *real;

/* The number of this call, over all processes. */
static long count(void)
{
    const char *path = getenv("DTA_HSM_CALLS");
    int fd = path ? open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600) : -1;
    struct stat facts;
    long number = 0;
    if (fd < 0)
        return 0;
    if (write(fd, ".", 1) == 1 && fstat(fd, &facts) == 0)
        number = facts.st_size;
    close(fd);
    return number;
}

static word fault(const char *name)
{
    const char *refused = getenv("DTA_HSM_REFUSES"), *lost_at = getenv("DTA_HSM_LOST_AT");
    long number = count(), limit = lost_at ? atol(lost_at) : 0;
    if (limit && number >= limit)
        return CKR_DEVICE_REMOVED;
    if (refused && strcmp(refused, name) == 0)
        return CKR_FUNCTION_REJECTED;
    return 0;
}

static int begin_call(void)
{
    const char *path = getenv("SOFTHSM2_CONF");
    int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    flock(fd, LOCK_SH);
    return fd;
}

/* In the order of the standard, but for C_GetFunctionList, the fourth. */
#define EACH(X) \
    X(0, C_Initialize) X(1, C_Finalize) X(2, C_GetInfo) X(4, C_GetSlotList) X(5, C_GetSlotInfo) X(6, C_GetTokenInfo) \
    X(7, C_GetMechanismList) X(8, C_GetMechanismInfo) X(9, C_InitToken) X(10, C_InitPIN) X(11, C_SetPIN) \
    X(12, C_OpenSession) X(13, C_CloseSession) X(14, C_CloseAllSessions) X(15, C_GetSessionInfo) \
    X(16, C_GetOperationState) X(17, C_SetOperationState) X(18, C_Login) X(19, C_Logout) X(20, C_CreateObject) \
    X(21, C_CopyObject) X(22, C_DestroyObject) X(23, C_GetObjectSize) X(24, C_GetAttributeValue) \
    X(25, C_SetAttributeValue) X(26, C_FindObjectsInit) X(27, C_FindObjects) X(28, C_FindObjectsFinal) \
    X(29, C_EncryptInit) X(30, C_Encrypt) X(31, C_EncryptUpdate) X(32, C_EncryptFinal) X(33, C_DecryptInit) \
    X(34, C_Decrypt) X(35, C_DecryptUpdate) X(36, C_DecryptFinal) X(37, C_DigestInit) X(38, C_Digest) \
    X(39, C_DigestUpdate) X(40, C_DigestKey) X(41, C_DigestFinal) X(42, C_SignInit) X(43, C_Sign) X(44, C_SignUpdate) \
    X(45, C_SignFinal) X(46, C_SignRecoverInit) X(47, C_SignRecover) X(48, C_VerifyInit) X(49, C_Verify) \
    X(50, C_VerifyUpdate) X(51, C_VerifyFinal) X(52, C_VerifyRecoverInit) X(53, C_VerifyRecover) \
    X(54, C_DigestEncryptUpdate) X(55, C_DecryptDigestUpdate) X(56, C_SignEncryptUpdate) X(57, C_DecryptVerifyUpdate) \
    X(58, C_GenerateKey) X(59, C_GenerateKeyPair) X(60, C_WrapKey) X(61, C_UnwrapKey) X(62, C_DeriveKey) \
    X(63, C_SeedRandom) X(64, C_GenerateRandom) X(65, C_GetFunctionStatus) X(66, C_CancelFunction) \
    X(67, C_WaitForSlotEvent)

#define PASS_ON(number, name) \
    static word passing_##name(word a, word b, word c, word d, word e, word f, word g, word h) \
    { \
        int lock = begin_call(); \
        word result = fault(#name); \
        if (!result) \
            result = real->functions[number](a, b, c, d, e, f, g, h); \
        close(lock); \
        return result; \
    }
EACH(PASS_ON)

word C_GetFunctionList(struct list **list)
{
    static struct list ours;
    const char *path = MODULE;
    void *module = path ? dlopen(path, RTLD_NOW | RTLD_LOCAL) : 0;
    word (*get)(struct list **) = module ? (word (*)(struct list **))dlsym(module, "C_GetFunctionList") : 0;
    if (!get || get(&real))
        return CKR_GENERAL_ERROR;
    ours = *real;
#define PUT(number, name) ours.functions[number] = passing_##name;
    EACH(PUT)
    ours.functions[3] = (function)C_GetFunctionList;
    *list = &ours;
    return 0;
}
