// Generates regular expressions, and records what java.util.regex (Java 25) and RE2/J make of them:
//
//   java -cp re2j-1.8.jar Record.java SEED COUNT > recorded.tsv
//
// The first line has the names. Each other line has an expression and each engine's result: `invalid`, or the
// set of names that match entirely, as a hexadecimal bit mask.
import java.util.Random;
import java.util.function.Function;
import java.util.function.Predicate;

public class Record {
    static final String[] NAMES = {
        "a", "b", "A", "k", "1", "-", ".", "_", "aa", "ab", "ba", "aB", "a1", "a-", "a.", "-a", "_a", "11", "aaa",
        "aab", "aba", "a-b", "a.b", "a_1", "abab", "app-a.b", "",
        // Only Java's result counts for these, because they cannot be in a topic's name.
        "é", "É", "aé", "a b", "a,b", "{", "a{", "]", "[", ":", "&", "^", "\\",
    };
    static final int TOPIC_NAMES = 27;
    static final String[] ATOMS = words(
        "a a a b b A 1 - _ . . \\. \\- \\_ \\w \\w \\W \\d \\D \\s \\S \\h \\b \\B ^ $ \\A \\z \\Z \\G \\pL \\p{Lu} \\P{Ll} "
        + "\\p{^Ll} \\p{Alpha} \\p{Punct} \\p{Latin} \\p{IsLatin} \\p{Nd} \\x61 \\x{62} \\u0061 \\141 \\0141 \\Qa.\\E \\Q- "
        + "\\E \\y \\< é \\x{212a} ] } { , \\, (?i) (?-i) (?s) (?U) (?u) (?x) (?m) \\1");
    static final String[] MEMBERS = words(
        "a b A 1 - - . _ ^ ] [ a-z A-Z 0-9 b-a \\w \\W \\d \\s \\- \\] \\\\ \\b \\pL \\P{Lu} \\p{Digit} [:alpha:] "
        + "[:^digit:] [:x:] [a-b] [^a] &&[^a] &&[a-z] é \\x2d +-.");
    static final String[] GROUPS = words("( ( ( (?: (?: (?i: (?-i: (?= (?! (?> (?<n> (?P<m> (?<n_1> (?#");
    static final String[] QUANTIFIERS = words("* * + + ? ? *? +? ?? *+ ++ ** {2} {1,2} {0,} {,2} {2,1} {2}{2} {02} {1001}");
    static Random random;

    static String[] words(String text) {
        return text.split(" ");
    }

    static String pick(String[] choices) {
        return choices[random.nextInt(choices.length)];
    }

    static String expression(int depth) {
        StringBuilder text = new StringBuilder();
        for (int items = 1 + random.nextInt(3); items > 0; items--) {
            int kind = random.nextInt(depth < 2 ? 20 : 16);
            if (kind < 9) {
                text.append(pick(ATOMS));
            } else if (kind < 15) {
                text.append(random.nextInt(4) == 0 ? "[^" : "[");
                for (int members = 1 + random.nextInt(3); members > 0; members--) text.append(pick(MEMBERS));
                text.append(']');
            } else if (kind == 15) {
                text.append(pick(words("| | | | | | ) ( (?<=a) (?<![a-z])")));
            } else {
                text.append(pick(GROUPS)).append(expression(depth + 1)).append(')');
            }
            if (random.nextInt(5) < 2) text.append(pick(QUANTIFIERS));
        }
        return text.toString();
    }

    static String result(String source, int names, Function<String, Predicate<String>> engine) {
        try {
            Predicate<String> matches = engine.apply(source);
            long mask = 0;
            for (int index = 0; index < names; index++) if (matches.test(NAMES[index])) mask |= 1L << index;
            return Long.toHexString(mask);
        } catch (RuntimeException error) {
            return "invalid";
        }
    }

    public static void main(String[] arguments) throws Exception {
        random = new Random(Long.parseLong(arguments[0]));
        var out = new java.io.PrintStream(System.out, false, "UTF-8");
        out.println(String.join("\t", NAMES));
        for (int count = Integer.parseInt(arguments[1]); count > 0; count--) {
            String source = expression(0);
            String java = result(source, NAMES.length, Record::jdk);
            String re2 = result(source, TOPIC_NAMES, it -> com.google.re2j.Pattern.compile(it)::matches);
            out.println(source + "\t" + java + "\t" + re2);
        }
        out.flush();
    }

    static Predicate<String> jdk(String source) {
        return java.util.regex.Pattern.compile(source).asMatchPredicate();
    }
}
