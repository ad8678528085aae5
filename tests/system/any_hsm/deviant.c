/*
 * A PKCS#11 module that gives SoftHSM2 the habits of other HSMs, as their manuals or their modules' sources show them.
 *
 * DTA_HSM_MODULE  the module behind it
 * DTA_HSM_HABITS  names with blanks between them; each is explained where it takes effect
 * DTA_HSM_MEMORY  a directory for what the HSM remembers from one process to the next
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <p11-kit-1/p11-kit/pkcs11.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

enum { TRIES = 3, LONG_IV = 16, LONGEST_EDDSA = 2026 };

static CK_FUNCTION_LIST *real;
static CK_BYTE appended_iv[LONG_IV];
static CK_ULONG appended_length;
static CK_USER_TYPE logged_in;
static CK_SESSION_HANDLE session_of_login;
static CK_MECHANISM_TYPE signing_with;
static bool started_blind, keeps_mutex;

static bool has(const char *habit)
{
    char all[256], one[64];
    snprintf(all, sizeof all, " %s ", getenv("DTA_HSM_HABITS"));
    snprintf(one, sizeof one, " %s ", habit);
    return strstr(all, one);
}

/* A counter is the size of a file. */
static const char *counter(const char *name)
{
    static char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", getenv("DTA_HSM_MEMORY"), name);
    return path;
}

static long recall(const char *name)
{
    struct stat file;
    return stat(counter(name), &file) ? 0 : file.st_size;
}

static void remember(const char *name, long number)
{
    int file = open(counter(name), O_WRONLY | O_CREAT, 0600);
    if (ftruncate(file, number) || close(file))
        abort();
}

static CK_ATTRIBUTE *find(CK_ATTRIBUTE *template, CK_ULONG length, CK_ATTRIBUTE_TYPE type)
{
    while (length--)
        if (template[length].type == type)
            return &template[length];
    return NULL;
}

#define PUT(field, text) memcpy(memset(field, ' ', sizeof field), text, strlen(text))

/* tpm2-pkcs11 reads its objects once, and YubiHSM2's module its long labels. One
 * that starts while the counter "blind" is set finds none. */
static CK_RV initialize(void *arguments)
{
    bool locks = ((CK_C_INITIALIZE_ARGS *)arguments)->flags & CKF_OS_LOCKING_OK;
    if (has("needs-locks") && !locks) /* p11-kit */
        return CKR_CANT_LOCK;
    remember("locks", locks);
    remember("starts", recall("starts") + 1);
    started_blind = recall("blind");
    return real->C_Initialize(arguments);
}

/* A NetHSM that is locked, as after a reboot, is still listed as a token. */
static CK_RV slot_info(CK_SLOT_ID slot, CK_SLOT_INFO *info)
{
    CK_RV code = real->C_GetSlotInfo(slot, info);
    if (recall("locked"))
        info->flags &= ~CKF_TOKEN_PRESENT;
    return code;
}

static CK_RV begin_finding(CK_SESSION_HANDLE session, CK_ATTRIBUTE *template, CK_ULONG length)
{
    while (keeps_mutex)
        pause();
    return real->C_FindObjectsInit(session, template, length);
}

static CK_RV find_objects(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE *objects, CK_ULONG room, CK_ULONG *found)
{
    *found = 0;
    return started_blind ? CKR_OK : real->C_FindObjects(session, objects, room, found);
}

static CK_RV token_info(CK_SLOT_ID slot, CK_TOKEN_INFO *info)
{
    CK_RV code = real->C_GetTokenInfo(slot, info);
    if (has("short-pins")) /* opencryptoki */
        info->ulMaxPinLen = 8;
    if (has("zero-serial")) /* TPMs, NSS */
        PUT(info->serialNumber, "0000000000000000");
    if (has("odd-label")) /* two blanks, and only the first byte of an accented letter */
        PUT(info->label, "Coffre  du sous-sol, salle du S\xc3");
    if (has("nshield"))
        PUT(info->manufacturerID, "nCipher Corp. Ltd");
    if (has("nethsm"))
        PUT(info->model, "NetHSM");
    if (has("no-administrator") || recall("no-serial")) /* NetHSM: only an Administrator may ask, and asking may fail */
        PUT(info->serialNumber, "unknown");
    if (has("pin-pad")) /* a Luna with a PED */
        info->flags |= CKF_PROTECTED_AUTHENTICATION_PATH;
    if (has("blank-clock")) {
        info->flags |= CKF_CLOCK_ON_TOKEN;
        PUT(info->utcTime, "");
    }
    if (recall("wrong") == TRIES - 1)
        info->flags |= CKF_USER_PIN_FINAL_TRY;
    if (has("hides-tries")) /* YubiHSM2, NetHSM, TPMs */
        info->flags &= ~(CKF_USER_PIN_COUNT_LOW | CKF_USER_PIN_FINAL_TRY);
    return code;
}

static CK_RV mechanisms(CK_SLOT_ID slot, CK_MECHANISM_TYPE *list, CK_ULONG *length)
{
    CK_RV code = real->C_GetMechanismList(slot, list, length);
    for (CK_ULONG at = 0; code == CKR_OK && list && at < *length; at++)
        if ((list[at] == CKM_AES_GCM && has("no-gcm")) || (list[at] == CKM_RSA_PKCS_OAEP && has("no-oaep")) ||
            (list[at] == CKM_EDDSA && has("no-eddsa")) || (list[at] == CKM_ECDSA && has("no-ecdsa")))
            list[at] = CKM_SHA256;
    return code;
}

static CK_RV login(CK_SESSION_HANDLE session, CK_USER_TYPE who, CK_BYTE *pin, CK_ULONG length)
{
    while (recall("hang"))
        usleep(10000);
    remember("logins", recall("logins") + 1);
    if (who == CKU_SO && has("no-officer")) /* nShield, CloudHSM, YubiHSM2 */
        return CKR_USER_TYPE_INVALID;
    /* These two fail once, whatever the PIN, and count no try. The first has the code for its size. */
    CK_RV stumble = recall("stumble");
    remember("stumble", 0);
    if (stumble)
        return stumble;
    if (recall("busy")) { /* a throttled CloudHSM */
        remember("busy", recall("busy") - 1);
        return CKR_FUNCTION_FAILED;
    }
    if (recall("vanish")) {
        remember("vanish", 0);
        remember("locked", 1);
        return CKR_DEVICE_ERROR;
    }
    if (who == CKU_USER && recall("wrong") >= TRIES)
        return CKR_PIN_LOCKED;
    /* A Luna with a PED takes a PIN only while its partition is activated. Until then we make the PIN wrong. */
    bool wants_ped_key = has("pin-pad") && !recall("activated");
    CK_RV code = real->C_Login(session, who, pin, wants_ped_key ? length - 1 : length);
    if (who == CKU_USER)
        remember("wrong", code == CKR_PIN_INCORRECT ? recall("wrong") + 1 : 0);
    logged_in = who;
    session_of_login = session;
    if (code == CKR_PIN_INCORRECT && has("crashes"))
        _exit(1);
    if (code == CKR_OK && who == CKU_USER && recall("spoilt")) {
        real->C_Logout(session);
        remember("spoilt", recall("spoilt") + 1);
        return CKR_PIN_INCORRECT;
    }
    if (code == CKR_PIN_INCORRECT && has("nethsm"))
        return CKR_USER_TYPE_INVALID;
    if (code == CKR_PIN_INCORRECT && has("vague"))
        return CKR_GENERAL_ERROR;
    if (code == CKR_PIN_INCORRECT && has("seems-busy"))
        return CKR_FUNCTION_FAILED;
    if (code == CKR_PIN_INCORRECT && has("vendor-code"))
        return CKR_VENDOR_DEFINED + 1;
    return code;
}

static CK_RV reset_pin(CK_SESSION_HANDLE session, CK_BYTE *pin, CK_ULONG length)
{
    if (has("no-reset")) /* Luna without policy 15 */
        return CKR_ACTION_PROHIBITED;
    remember("spoilt", has("reset-spoils")); /* a broken one; counts the logins after it */
    remember("expired", has("reset-expires")); /* Luna with policy 21 */
    return real->C_InitPIN(session, pin, length);
}

static CK_RV change_pin(CK_SESSION_HANDLE session, CK_BYTE *old, CK_ULONG old_length, CK_BYTE *new, CK_ULONG new_length)
{
    if (logged_in == CKU_SO && has("fixed-so-pin"))
        return CKR_FUNCTION_NOT_SUPPORTED;
    if (logged_in == CKU_USER)
        remember("expired", 0);
    return real->C_SetPIN(session, old, old_length, new, new_length);
}

/* A D-TA creates nothing but data objects this way. */
static CK_RV create(CK_SESSION_HANDLE session, CK_ATTRIBUTE *template, CK_ULONG length, CK_OBJECT_HANDLE *made)
{
    /* YubiHSM2's module stops at the first attribute that it dislikes, and forgets to unlock after one of them. */
    for (CK_ULONG at = 0; has("yubihsm") && at < length; at++) {
        if (template[at].type == CKA_MODIFIABLE)
            return CKR_ATTRIBUTE_TYPE_INVALID;
        if (template[at].type == CKA_PRIVATE && *(CK_BBOOL *)template[at].pValue) {
            keeps_mutex = recall("locks");
            return CKR_ATTRIBUTE_VALUE_INVALID;
        }
    }
    if (has("no-data") || has("nethsm")) /* CloudHSM, YubiKey */
        return CKR_ATTRIBUTE_VALUE_INVALID;
    if (has("no-data-memory") || recall("full"))
        return CKR_DEVICE_MEMORY;
    if (logged_in == CKU_SO && has("no-notes"))
        return CKR_USER_NOT_LOGGED_IN;
    return real->C_CreateObject(session, template, length, made);
}

static CK_RV generate_pair(CK_SESSION_HANDLE session, CK_MECHANISM *mechanism, CK_ATTRIBUTE *public, CK_ULONG public_length,
                           CK_ATTRIBUTE *private, CK_ULONG private_length, CK_OBJECT_HANDLE *public_key, CK_OBJECT_HANDLE *private_key)
{
    if (recall("expired"))
        return CKR_PIN_EXPIRED;
    if (has("no-administrator"))
        return CKR_FUNCTION_FAILED;
    if (has("forbids-eddsa") && mechanism->mechanism == CKM_EC_EDWARDS_KEY_PAIR_GEN) /* YubiHSM2: not delegated */
        return CKR_FUNCTION_REJECTED;
    if (has("short-labels") && find(private, private_length, CKA_LABEL)->ulValueLen > 40) /* YubiHSM2 without put-opaque */
        return CKR_FUNCTION_REJECTED;
    /* Yubico's modules 2.6.0 to 2.7.1 take any CKA_UNWRAP for true, and ask the device for a wrap key. */
    static CK_BBOOL no = CK_FALSE;
    CK_ATTRIBUTE with_default[32] = {{CKA_UNWRAP, &no, sizeof no}};
    if (has("yubihsm") && mechanism->mechanism == CKM_RSA_PKCS_KEY_PAIR_GEN) {
        if (find(private, private_length, CKA_UNWRAP))
            return CKR_FUNCTION_REJECTED;
        memcpy(with_default + 1, private, private_length++ * sizeof *private);
        private = with_default;
    }
    static CK_BBOOL yes = CK_TRUE;
    CK_ATTRIBUTE *derive = find(private, private_length, CKA_DERIVE);
    if (has("derives") && derive && mechanism->mechanism != CKM_RSA_PKCS_KEY_PAIR_GEN) /* a broken one */
        derive->pValue = &yes;
    /* CloudHSM */
    if (has("picky") && (find(public, public_length, CKA_PRIVATE) || find(private, private_length, CKA_SIGN_RECOVER)))
        return CKR_ATTRIBUTE_TYPE_INVALID;
    return real->C_GenerateKeyPair(session, mechanism, public, public_length, private, private_length, public_key, private_key);
}

static CK_RV attributes(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE object, CK_ATTRIBUTE *template, CK_ULONG length)
{
    CK_RV code = real->C_GetAttributeValue(session, object, template, length);
    CK_ATTRIBUTE *extractable = find(template, length, CKA_EXTRACTABLE);
    if (has("extractable") && extractable && extractable->pValue)
        *(CK_BBOOL *)extractable->pValue = CK_TRUE;
    CK_ATTRIBUTE *derive = find(template, length, CKA_DERIVE), curve = {CKA_EC_PARAMS, NULL, 0};
    if (has("nethsm") && derive && derive->pValue && real->C_GetAttributeValue(session, object, &curve, 1) == CKR_OK)
        *(CK_BBOOL *)derive->pValue = CK_TRUE;
    return code;
}

static CK_RV derive(CK_SESSION_HANDLE session, CK_MECHANISM *mechanism, CK_OBJECT_HANDLE key, CK_ATTRIBUTE *template,
                    CK_ULONG length, CK_OBJECT_HANDLE *made)
{
    return has("nethsm") ? CKR_FUNCTION_NOT_SUPPORTED : real->C_DeriveKey(session, mechanism, key, template, length, made);
}

/* NetHSM's module keeps the passphrase with the session that logged in. */
static CK_RV begin_opening(CK_SESSION_HANDLE session, CK_MECHANISM *mechanism, CK_OBJECT_HANDLE key)
{
    if (has("nethsm") && session != session_of_login)
        return CKR_USER_NOT_LOGGED_IN;
    return real->C_DecryptInit(session, mechanism, key);
}

static CK_RV begin_signing(CK_SESSION_HANDLE session, CK_MECHANISM *mechanism, CK_OBJECT_HANDLE key)
{
    static unsigned signatures;
    if (has("logs-out") && ++signatures % 5 == 0) /* as after a time limit */
        real->C_Logout(session);
    if (has("slow")) /* a smart card */
        usleep(100000);
    signing_with = mechanism->mechanism;
    return real->C_SignInit(session, mechanism, key);
}

static CK_RV sign(CK_SESSION_HANDLE session, CK_BYTE *message, CK_ULONG message_length, CK_BYTE *signature, CK_ULONG *length)
{
    bool too_long = signature && signing_with == CKM_EDDSA && message_length > LONGEST_EDDSA;
    if (too_long && has("cuts-messages")) /* a broken one */
        message_length = LONGEST_EDDSA;
    CK_RV code = real->C_Sign(session, message, message_length, signature, length);
    if (signature && recall("hiccup")) {
        remember("hiccup", 0);
        return CKR_FUNCTION_REJECTED;
    }
    /* NetHSM's module asks for too small a buffer, which fails the next call and leaves the operation active. */
    if (has("nethsm") && signing_with == CKM_EDDSA && !signature)
        *length = 62;
    return too_long && has("yubihsm") ? CKR_DATA_LEN_RANGE : code;
}

/* A D-TA encrypts on the token with nothing but AES-GCM. */
static CK_RV begin_sealing(CK_SESSION_HANDLE session, CK_MECHANISM *mechanism, CK_OBJECT_HANDLE key)
{
    static const CK_BYTE zeros[LONG_IV];
    CK_GCM_PARAMS gcm = *(CK_GCM_PARAMS *)mechanism->pParameter;
    if (has("wants-zeros") && memcmp(gcm.pIv, zeros, gcm.ulIvLen)) /* ProtectServer in FIPS mode, CloudHSM */
        return CKR_MECHANISM_PARAM_INVALID;
    if (has("appends-iv")) { /* Luna 7 in FIPS mode */
        gcm.pIv = appended_iv;
        gcm.ulIvLen = LONG_IV;
        gcm.ulIvBits = 8 * LONG_IV;
    }
    if ((has("appends-iv") || has("replaces-iv")) && getentropy(gcm.pIv, gcm.ulIvLen))
        return CKR_GENERAL_ERROR;
    if (has("repeats-iv")) /* a broken one */
        memset(gcm.pIv, 1, gcm.ulIvLen);
    if (has("appends-iv") || has("appends-given-iv")) { /* the second is ProtectToolkit 7.0 */
        appended_length = gcm.ulIvLen;
        memmove(appended_iv, gcm.pIv, appended_length);
    }
    return real->C_EncryptInit(session, &(CK_MECHANISM){CKM_AES_GCM, &gcm, sizeof gcm}, key);
}

static CK_RV seal(CK_SESSION_HANDLE session, CK_BYTE *plain, CK_ULONG plain_length, CK_BYTE *sealed, CK_ULONG *length)
{
    CK_RV code = real->C_Encrypt(session, plain, plain_length, sealed, length);
    if (code == CKR_OK) {
        if (sealed)
            memcpy(sealed + *length, appended_iv, appended_length);
        *length += appended_length;
    }
    return code;
}

CK_RV C_GetFunctionList(CK_FUNCTION_LIST **list)
{
    static CK_FUNCTION_LIST table;
    void *module = dlopen(getenv("DTA_HSM_MODULE"), RTLD_NOW | RTLD_LOCAL);
    CK_C_GetFunctionList get = module ? dlsym(module, "C_GetFunctionList") : NULL;
    if (!get || get(&real) != CKR_OK)
        return CKR_GENERAL_ERROR;
    table = *real;
    table.C_Initialize = initialize;
    table.C_GetSlotInfo = slot_info;
    table.C_FindObjectsInit = begin_finding;
    table.C_FindObjects = find_objects;
    table.C_GetTokenInfo = token_info;
    table.C_GetMechanismList = mechanisms;
    table.C_Login = login;
    table.C_InitPIN = reset_pin;
    table.C_SetPIN = change_pin;
    table.C_CreateObject = create;
    table.C_GenerateKeyPair = generate_pair;
    table.C_GetAttributeValue = attributes;
    table.C_SignInit = begin_signing;
    table.C_Sign = sign;
    table.C_DeriveKey = derive;
    table.C_DecryptInit = begin_opening;
    table.C_EncryptInit = begin_sealing;
    table.C_Encrypt = seal;
    *list = &table;
    return CKR_OK;
}
